//! `completions`: prints a shell's completion script.

use super::render::output;
use crate::error::Result;
use clap::Args;
use clap_complete::Shell;
use serde_json::json;
use std::io::Write;

/// `completions`.
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  source <(keystead completions bash)                                   # in ~/.bashrc
  source <(keystead completions zsh)                                    # in ~/.zshrc, after compinit
  keystead completions fish > ~/.config/fish/completions/keystead.fish
  keystead completions powershell | Out-String | Invoke-Expression      # in $PROFILE")]
pub(crate) struct CompletionsArgs {
    /// The shell
    shell: Shell,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

pub(super) fn completions(args: &CompletionsArgs, out: &mut (dyn Write + Send)) -> Result<()> {
    // Not straight to `out`: the generator panics if a write fails.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut super::parse::definition(), "keystead", &mut script);
    if args.json {
        let script = String::from_utf8_lossy(&script);
        return output::json(out, &json!({ "shell": args.shell.to_string(), "script": script }));
    }
    output::print(out, &script)
}
