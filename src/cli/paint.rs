//! Colours, where a terminal shows them. What is painted says the same without colour.

pub(super) use anstyle::AnsiColor as Colour;
use std::io::IsTerminal;

/// Lines of a terminal that does not say how many it has.
const USUAL_HEIGHT: usize = 24;

/// The lines of the terminal that the standard output is.
pub(super) fn height_of_stdout() -> usize {
    let size = rustix::termios::tcgetwinsize(std::io::stdout());
    size.ok().map(|size| usize::from(size.ws_row)).filter(|rows| *rows > 0).unwrap_or(USUAL_HEIGHT)
}

/// Paints, or leaves text as it is.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Paint {
    colours: bool,
}

impl Paint {
    /// With colours if the standard output is a terminal that shows them and nobody has said
    /// otherwise (<https://no-color.org>).
    pub(super) fn for_stdout() -> Self {
        Paint::on(std::io::stdout().is_terminal())
    }

    /// As [`Paint::for_stdout`], of the standard error.
    pub(super) fn for_stderr() -> Self {
        Paint::on(std::io::stderr().is_terminal())
    }

    fn on(is_terminal: bool) -> Self {
        let said = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        let dumb = std::env::var_os("TERM").is_none_or(|term| term == "dumb");
        Paint { colours: is_terminal && !dumb && !said("NO_COLOR") }
    }

    /// With colours.
    #[cfg(test)]
    pub(super) fn always() -> Self {
        Paint { colours: true }
    }

    /// The text in a colour.
    pub(super) fn paint(self, colour: Colour, text: &str) -> String {
        let style = colour.on_default();
        match self.colours && !text.is_empty() {
            true => format!("{style}{text}{style:#}"),
            false => text.to_owned(),
        }
    }
}
