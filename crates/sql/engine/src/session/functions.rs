//! The functions of workers that a session can call, and the further names that `CREATE FUNCTION` gives them.

use super::{Error, Outcome, Result, Session};
use keystead_sql_planner::functions::declarations::check_name;
use keystead_sql_syntax::{FunctionStatement, unknown};
use keystead_sql_types::functions::Functions;
use keystead_sql_types::functions::workers::Signature;
use std::collections::BTreeMap;

/// What the grid's apps declare. Names are in lower case.
#[derive(Default)]
pub struct AppFunctions {
    /// Each with its app.
    pub declared: BTreeMap<String, (String, Signature)>,
    /// The stored further names, each with its function's own.
    pub aliases: BTreeMap<String, String>,
}

impl AppFunctions {
    fn named<'a>(&'a self, temporary: &'a BTreeMap<String, String>) -> BTreeMap<&'a String, &'a (String, Signature)> {
        let names =
            BTreeMap::from_iter(self.declared.keys().map(|name| (name, name)).chain(&self.aliases).chain(temporary));
        names.into_iter().filter_map(|(name, own)| Some((name, self.declared.get(own)?))).collect()
    }

    /// By `app.function`, by the function alone, or as a Java class: `org.shop.NetPrice` is `net_price`.
    fn find(&self, target: &str) -> Result<&Signature> {
        let full = |(app, function): &(String, Signature)| format!("{app}.{}", function.name);
        let is_meant =
            |it: &&(String, Signature)| [&full(it), &it.1.name].iter().any(|name| name.eq_ignore_ascii_case(target));
        let class = target.rsplit_once('.').map(|it| it.1).filter(|class| class.starts_with(char::is_uppercase));
        let is_class = |name: &str| class.is_some_and(|class| class.eq_ignore_ascii_case(&name.replace('_', "")));
        let mut of_class = self.declared.values().filter(|it| is_class(&it.1.name));
        let only = of_class.next().filter(|_| of_class.next().is_none());
        self.declared.values().find(is_meant).or(only).map(|(_, function)| function).ok_or_else(|| {
            let error = unknown(
                "function",
                target,
                Vec::from_iter(self.declared.values().map(full)).iter().map(String::as_str),
            );
            if error.remedy().is_empty() { error.with_remedy("deploy its app, or start its worker") } else { error }
                .into()
        })
    }
}

impl Session {
    /// As of the last look at the catalogue.
    fn app_functions(&self) -> AppFunctions {
        self.shared.host.any_store().map(|store| store.functions()).unwrap_or_default()
    }

    pub(super) fn callable(&self) -> Functions {
        let of_apps = self.app_functions();
        let named = of_apps.named(&self.state.functions).into_iter();
        self.shared.functions.declaring(&named.map(|(name, (_, function))| (name.clone(), function.clone())).collect())
    }

    pub(super) async fn show_user_functions(&self) -> Result<Outcome> {
        self.objects().await?;
        let of_apps = self.app_functions();
        let rows = of_apps.named(&self.state.functions).into_iter().map(|(name, (app, function))| {
            let [parameters, results] = [&function.parameters, &function.results].map(|fields| {
                Vec::from_iter(fields.iter().map(|it| format!("{} {}", it.name, it.ty).trim().to_owned())).join(", ")
            });
            [
                name.clone(),
                format!("{app}.{}", function.name),
                format!("{:?}", function.kind).to_lowercase(),
                parameters,
                results,
            ]
        });
        Ok(Outcome::text("SHOW", ["function name", "code", "kind", "parameters", "result"], rows))
    }

    pub(super) async fn name_function(&mut self, statement: &FunctionStatement) -> Result<Outcome> {
        let FunctionStatement { name: written, target, temporary, is_lenient } = statement;
        if !temporary {
            self.check_administrator()?;
        }
        self.objects().await?;
        let (of_apps, name) = (self.app_functions(), written.text.to_lowercase());
        let mut done = Outcome::done(if target.is_some() { "CREATE FUNCTION" } else { "DROP FUNCTION" });
        if let Some((app, _)) = of_apps.declared.get(&name).filter(|_| target.is_none() && !temporary) {
            done.warnings.push(format!("{name} can be called for as long as app {app} has it"));
        }
        let refused = |cause: String, remedy| Err(Error::invalid(cause, remedy).at(written.location()));
        let exists = if *temporary { &self.state.functions } else { &of_apps.aliases }.contains_key(&name);
        let own = match (target, exists) {
            (Some(_), true) | (None, false) if *is_lenient => return Ok(done),
            (Some(_), true) => {
                return refused(format!("the function {name} exists"), "use IF NOT EXISTS, or drop it first");
            }
            (None, false) => {
                let cause = format!(
                    "{name} was not created with CREATE {}FUNCTION",
                    if *temporary { "TEMPORARY " } else { "" }
                );
                return refused(cause, "`keystead app remove` removes an app's functions");
            }
            (None, true) => None,
            (Some(target), false) => {
                let function = of_apps.find(target)?;
                check_name(&name, function.kind, &self.shared.functions)
                    .map_err(|error| error.at(written.location()))?;
                Some(function.name.clone())
            }
        };
        match (temporary, own) {
            (true, Some(own)) => self.state.change(|state| drop(state.functions.insert(name, own)))?,
            (true, None) => drop(self.state.functions.remove(&name)),
            (false, own) => self.shared.host.name_function(&name, own.as_deref()).await?,
        }
        Ok(done)
    }
}

#[cfg(test)]
mod tests {
    use super::{AppFunctions, Signature};
    use keystead_sql_types::functions::workers::FunctionKind;

    #[test]
    fn a_java_class_names_the_one_function_that_is_spelled_like_it() {
        let declared = ["net_price", "a_b", "ab"].map(|name| {
            let (name, kind) = (name.to_owned(), FunctionKind::Scalar);
            let function = Signature { name, kind, parameters: Vec::new(), results: Vec::new(), retracts: false };
            (function.name.clone(), ("shop".to_owned(), function))
        });
        let functions = AppFunctions { declared: declared.into(), ..AppFunctions::default() };
        assert_eq!(functions.find("org.example.NetPrice").unwrap().name, "net_price");
        assert_eq!(functions.find("shop.Ab").unwrap().name, "ab");
        assert!(["org.example.Ab", "other.net_price"].iter().all(|target| functions.find(target).is_err()));
    }
}
