//! Terminal colours. Output must convey the same information without them.

pub(crate) use anstyle::AnsiColor as Colour;
use std::io::IsTerminal;

/// Height assumed for a terminal that does not report one.
const USUAL_HEIGHT: usize = 24;

/// Height of the terminal on standard output, in lines.
pub(crate) fn height_of_stdout() -> usize {
    let size = rustix::termios::tcgetwinsize(std::io::stdout());
    size.ok().map(|size| usize::from(size.ws_row)).filter(|rows| *rows > 0).unwrap_or(USUAL_HEIGHT)
}

/// Colours text if colours are enabled.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Paint {
    colours: bool,
}

impl Paint {
    /// Enables colours if standard output is a terminal that supports them and `NO_COLOR` is not set
    /// (<https://no-color.org>).
    pub(crate) fn for_stdout() -> Self {
        Paint::on(std::io::stdout().is_terminal())
    }

    /// Like [`Paint::for_stdout`], for standard error.
    pub(crate) fn for_stderr() -> Self {
        Paint::on(std::io::stderr().is_terminal())
    }

    fn on(is_terminal: bool) -> Self {
        let said = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        let dumb = std::env::var_os("TERM").is_none_or(|term| term == "dumb");
        Paint { colours: is_terminal && !dumb && !said("NO_COLOR") }
    }

    /// Always enables colours.
    #[cfg(test)]
    pub(crate) fn always() -> Self {
        Paint { colours: true }
    }

    /// The text in a colour.
    pub(crate) fn paint(self, colour: Colour, text: &str) -> String {
        let style = colour.on_default();
        match self.colours && !text.is_empty() {
            true => format!("{style}{text}{style:#}"),
            false => text.to_owned(),
        }
    }
}
