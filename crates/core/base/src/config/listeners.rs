//! The options `postgres` and `redis`: addresses at which a peer speaks other systems' protocols. They are read apart
//! from [`Options`](super::Options), whose fields are fixed, with the same precedence of sources.

use super::{is_loopback, port_of};
use crate::error::{Code, Error, Result};
use std::collections::BTreeMap;

/// A protocol with a listener of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Protocol {
    Postgres,
    Redis,
}

impl Protocol {
    pub const ALL: [Protocol; 2] = [Protocol::Postgres, Protocol::Redis];

    /// The name of its flag and of its key in the configuration file.
    pub fn option(self) -> &'static str {
        match self {
            Protocol::Postgres => "postgres",
            Protocol::Redis => "redis",
        }
    }

    /// Whether this program was built with it.
    pub fn is_built(self) -> bool {
        self != Protocol::Postgres || cfg!(feature = "sql")
    }
}

/// The address of each protocol that is enabled.
pub type Listeners = BTreeMap<Protocol, String>;

/// Completes the command line's addresses from `KEYSTEAD_POSTGRES` and `KEYSTEAD_REDIS`, then from the text of the
/// configuration file.
pub fn gather_listeners(
    mut listeners: Listeners,
    file: &str,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<Listeners> {
    // A file that cannot be parsed is reported with the other options.
    let mut table = toml::from_str::<toml::Table>(file).unwrap_or_default();
    for protocol in Protocol::ALL {
        let option = protocol.option();
        let given = listeners.remove(&protocol);
        let given =
            given.or_else(|| variable(&format!("KEYSTEAD_{}", option.to_uppercase())).filter(|text| !text.is_empty()));
        let address = match (given, table.remove(option)) {
            (Some(address), _) | (None, Some(toml::Value::String(address))) => address,
            (None, Some(_)) => {
                return Err(Error::new(Code::InvalidConfig, "the value is not a string").at(format!("option {option}")));
            }
            (None, None) => continue,
        };
        listeners.insert(protocol, address);
    }
    Ok(listeners)
}

/// Refuses malformed addresses, and those that are open to the network unless `insecure` is set.
pub fn check_listeners(listeners: &Listeners, insecure: bool) -> Result<()> {
    for (protocol, address) in listeners {
        let place = format!("option {}", protocol.option());
        port_of(protocol.option(), address)?;
        if !protocol.is_built() {
            let error = Error::new(Code::InvalidConfig, "this program was built without SQL");
            return Err(error.at(place).remedy("build it with the feature sql"));
        }
        if !is_loopback(address) && !insecure {
            let what = format!("{address} is open to the network, and TLS is not required");
            return Err(Error::new(Code::PublicAddress, what).at(place));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn redis(address: &str) -> Listeners {
        Listeners::from([(Protocol::Redis, address.to_owned())])
    }

    #[test]
    fn the_argument_beats_the_variable_which_beats_the_file() {
        let file = "redis = \"localhost:1\"";
        super::super::Options::from_toml(file, "a file").expect("the key is known");
        let set = |name: &str| (name == "KEYSTEAD_REDIS").then(|| "localhost:2".to_owned());
        assert_eq!(gather_listeners(Listeners::new(), "", &|_| None), Ok(Listeners::new()));
        assert_eq!(gather_listeners(Listeners::new(), file, &|_| None), Ok(redis("localhost:1")));
        assert_eq!(gather_listeners(Listeners::new(), file, &set), Ok(redis("localhost:2")));
        assert_eq!(gather_listeners(redis("localhost:3"), file, &set), Ok(redis("localhost:3")));
        let error = gather_listeners(Listeners::new(), "postgres = 5432", &|_| None).expect_err("a number");
        assert_eq!((error.code, error.place.as_str()), (Code::InvalidConfig, "option postgres"));
    }

    #[test]
    fn an_address_off_loopback_needs_insecure() {
        let code = |address, insecure| check_listeners(&redis(address), insecure).map_err(|error| error.code);
        assert_eq!(code("127.0.0.1:0", false), Ok(()));
        assert_eq!(code("0.0.0.0:6379", false), Err(Code::PublicAddress));
        assert_eq!(code("0.0.0.0:6379", true), Ok(()));
        assert_eq!(code("6379", true), Err(Code::InvalidConfig));
    }
}
