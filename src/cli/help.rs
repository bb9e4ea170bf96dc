//! Lists the commands under headings in `keystead --help`. clap has headings only for options.

use std::fmt::Write;

/// Each heading with its commands.
const GROUPS: &[(&str, &[&str])] = &[
    ("Run peers", &["start", "dev", "demo"]),
    ("Entries", &["put", "get", "touch", "delete", "incr", "transact", "commit"]),
    ("Maps", &["maps", "create-map", "scan", "watch", "size", "clear", "drop"]),
    (
        "Streams",
        &[
            #[cfg(feature = "sql")]
            "sql",
            "pipeline",
            "graph",
            "savepoint",
        ],
    ),
    ("Tasks", &["task", "broadcast", "scatter", "word-count", "top-k", "job", "jobs", "cancel"]),
    ("Your own code", &["deploy", "app"]),
    ("Inspect the grid", &["members", "partitions", "explain", "doctor"]),
    ("Change the grid", &["rebalance", "repartition", "drain", "remove", "recover"]),
    ("Copy data", &["export", "import", "backup", "restore"]),
    ("Security", &["cert", "user", "token"]),
    ("Tools", &["bench", "completions", HELP]),
];

/// clap adds this command only when it builds the definition.
const HELP: &str = "help";
const ABOUT_HELP: &str = "Print this message or the help of a command";

/// Replaces the root's list of commands. They stay visible to completions and suggestions.
pub(super) fn with_groups(root: clap::Command) -> clap::Command {
    let (header, literal) = (root.get_styles().get_header(), root.get_styles().get_literal());
    let width = root.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or_default();
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        let _ = writeln!(template, "\n{header}{heading}:{header:#}");
        for name in *names {
            let about = root.find_subcommand(name).and_then(clap::Command::get_about);
            let about = about.map_or_else(|| ABOUT_HELP.to_owned(), ToString::to_string);
            let _ = writeln!(template, "  {literal}{name:width$}{literal:#}  {about}");
        }
    }
    let _ = write!(template, "\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    root.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::parse::{definition, parse};

    fn help(line: &str) -> String {
        parse(line.split(' ').map(Into::into).collect()).expect_err("help").to_string()
    }

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let mut root = definition();
        root.build();
        let mut commands: Vec<&str> = root.get_subcommands().map(clap::Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }

    #[test]
    fn only_the_root_lists_the_groups() {
        let root = help("keystead --help");
        for part in ["\nEntries:\n  put          Write an entry", "\nOptions:\n  -h, --help", "\nExit status"] {
            assert!(root.contains(part), "{part:?} is not in {root}");
        }
        assert_eq!(help("keystead help"), root);
        let job = help("keystead help job");
        assert!(job.contains("Commands:\n  start") && !job.contains("Entries:"), "{job}");
        assert_eq!(help("keystead help job start"), help("keystead job start --help"));
    }
}
