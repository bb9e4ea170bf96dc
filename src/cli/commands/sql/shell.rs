//! The interactive shell: line editing, history, and Ctrl-C that stops a query and keeps the session.

use super::results::Printer;
use super::{remark, run_script};
use crate::cli::signals::Signals;
use crate::client::SqlSession;
use crate::clock::{SystemThreads, ThreadKind, Threads, run_on};
use crate::error::{Error, Result};
use keystead_sql_syntax as syntax;
use rustyline::DefaultEditor;
use rustyline::error::ReadlineError;
use std::path::PathBuf;
use std::sync::Arc;

const HISTORY_ENTRIES: usize = 1_000;
const HELP: &str = "End a statement with a semicolon. Ctrl-C stops a query; Ctrl-D or quit leaves. \
    Try SHOW TABLES; or SHOW JOBS;";
/// A statement that has one of these words stays out of the history file.
const SECRETS: [&str; 9] =
    ["password", "secret", "token", "credential", "jaas", "api-key", "user-info", ".header.", "body-template"];

fn history_file() -> Option<PathBuf> {
    let directory = directories::BaseDirs::new()?.data_dir().join("keystead");
    std::fs::create_dir_all(&directory).ok().map(|()| directory.join("sql-history"))
}

fn may_hold_secret(text: &str) -> bool {
    let text = text.to_lowercase();
    // A URL may have a password in front of its host, or a key among its parameters.
    SECRETS.iter().any(|word| text.contains(word)) || text.contains("://") && text.contains(['@', '?'])
}

fn terminal_failed(error: ReadlineError) -> Error {
    Error::internal(format!("the terminal cannot be read: {error}")).remedy("pass the statements with -e or -f")
}

/// Reads lines up to the end of a statement. `None` ends the shell.
fn read_statement(editor: &mut DefaultEditor) -> Result<Option<String>> {
    let mut text = String::new();
    while !syntax::is_complete(&text) {
        let line = match editor.readline(if text.is_empty() { "sql> " } else { "  -> " }) {
            Ok(line) => line,
            Err(ReadlineError::Interrupted) => {
                text.clear();
                continue;
            }
            Err(ReadlineError::Eof) => return Ok(None),
            Err(error) => return Err(terminal_failed(error)),
        };
        match line.trim().trim_end_matches(';').to_lowercase().as_str() {
            "quit" | "exit" | "\\q" if text.is_empty() => return Ok(None),
            "help" | "\\?" if text.is_empty() => remark(HELP),
            "" if text.is_empty() => {}
            _ => text += &(line + "\n"),
        }
    }
    // The shell works without a history file.
    if !may_hold_secret(&text) && editor.add_history_entry(text.trim_end()).is_ok() {
        drop(history_file().map(|path| editor.append_history(&path)));
    }
    Ok(Some(text))
}

pub(super) async fn run(session: &SqlSession, printer: &mut Printer<'_>, signals: &mut Signals) -> Result<()> {
    let config = rustyline::Config::builder().max_history_size(HISTORY_ENTRIES).map_err(terminal_failed)?.build();
    let mut editor = Box::new(DefaultEditor::with_config(config).map_err(terminal_failed)?);
    drop(history_file().map(|path| editor.load_history(&path)));
    remark(HELP);
    let threads: Arc<dyn Threads> = Arc::new(SystemThreads);
    let terminal = rustix::termios::tcgetattr(std::io::stdin());
    loop {
        let reading = run_on(&threads, ThreadKind::Backend, move || (read_statement(&mut editor), editor));
        let text;
        (text, editor) = tokio::select! {
            biased;
            read = reading => read?,
            _ = signals.wait() => {
                // The editor still holds the terminal in raw mode.
                let _ = terminal.and_then(|mode| rustix::termios::tcsetattr(std::io::stdin(), rustix::termios::OptionalActions::Now, &mode));
                return Ok(());
            }
        };
        let Some(text) = text? else { return Ok(()) };
        let is_json = printer.is_json;
        tokio::select! {
            biased;
            signal = signals.wait() => if signal == "SIGTERM" { return Ok(()) } else { remark(" Stopped.") },
            ran = Box::pin(run_script(session, &text, printer)) => if let Err(error) = ran {
                crate::cli::failed(&error, is_json);
            },
        }
    }
}
