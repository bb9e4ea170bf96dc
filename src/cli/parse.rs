//! Parses the command line.

use super::args::Connection;
use super::help;
use super::remote::Remote;
use super::tree::Command;
use clap::{Args, CommandFactory, FromArgMatches};
use std::ffi::OsString;

/// All commands with their options.
pub(super) fn definition() -> clap::Command {
    help::with_groups(Command::command())
}

pub(crate) fn parse(arguments: Vec<OsString>) -> Result<Command, clap::Error> {
    let mut definition = definition();
    let arguments = with_options_after_command(&definition, arguments);
    let matches = definition.try_get_matches_from_mut(arguments)?;
    let command = Command::from_arg_matches(&matches).map_err(|error| error.format(&mut definition))?;
    if let (Command::Bench(bench), Some((_, given))) = (&command, matches.subcommand()) {
        bench.args.refuse_unused(given).map_err(|error| error.format(&mut definition))?;
    }
    Ok(command)
}

/// Moves the connection options and `--json` from before the command's name to after it. They cannot be global
/// options, because not every command has them.
fn with_options_after_command(definition: &clap::Command, arguments: Vec<OsString>) -> Vec<OsString> {
    let mut command = definition;
    let mut rest = arguments.iter();
    let mut names: Vec<&OsString> = rest.next().into_iter().collect();
    let mut options = Vec::new();
    let movable = Remote::<Connection>::augment_args(clap::Command::new(""));
    let option = |word: &str| {
        let name = word.strip_prefix("--")?;
        movable.get_arguments().find(|option| option.get_long() == Some(name))
    };
    let takes_value = |word: &str| option(word).is_some_and(|option| option.get_action().takes_values());
    while command.has_subcommands() {
        let Some(word) = rest.next() else { return arguments };
        match word.to_str().unwrap_or_default() {
            text if takes_value(text) => options.extend(std::iter::once(word).chain(rest.next())),
            text if option(text).is_some() => options.push(word),
            text if text.split_once('=').is_some_and(|(name, _)| takes_value(name)) => options.push(word),
            name => {
                names.push(word);
                match command.find_subcommand(name) {
                    Some(subcommand) => command = subcommand,
                    // Help or a mistake: clap should answer that, not complain about the options.
                    None => return names.into_iter().chain(rest).cloned().collect(),
                }
            }
        }
    }
    names.into_iter().chain(options).chain(rest).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_before_the_command_are_moved_after_its_full_name() {
        let words = |line: &str| line.split(' ').map(OsString::from).collect::<Vec<_>>();
        for (given, moved) in [
            ("k --json --endpoint a:1 get m -- --json", "k get --json --endpoint a:1 m -- --json"),
            ("k --endpoint=a:1 pipeline --json list", "k pipeline list --endpoint=a:1 --json"),
            ("k --tls --user user --tls-ca=c user list", "k user list --tls --user user --tls-ca=c"),
            ("k --json --help", "k --help"),
            ("k --endpoint", "k --endpoint"),
        ] {
            assert_eq!(with_options_after_command(&definition(), words(given)), words(moved));
        }
    }

    #[test]
    fn credentials_reach_a_subcommand_apart_from_its_own_fields() {
        let parsed = |line: &str| parse(line.split(' ').map(OsString::from).collect());
        for line in ["k token create shop --user ann --tls", "k --user ann token --tls create shop"] {
            let Ok(Command::Token(token)) = parsed(line) else { panic!("{line}") };
            let (args, security) = (format!("{:?}", token.args), format!("{:?}", token.security));
            assert!(args.contains("user: \"shop\""), "{args}");
            assert!(security.contains("user: Some(\"ann\"), tls: true"), "{security}");
        }
        assert!(parsed("k --user ann token list --token-file f").is_err(), "two logins");
        assert!(parsed("k cert ca --user ann").is_err(), "it does not connect");
    }
}
