//! The cases on which the window operators of pipelines are tested, for SQL's.

#[path = "../../../stream/stream/tests/integration/windows/cases.rs"]
mod cases;

use crate::plan::Window;
pub(crate) use cases::{CASES, Shape, counted};

pub(crate) fn window(shape: Shape) -> Window {
    match shape {
        Shape::Tumbling(size, offset) => Window::Tumble { size, offset },
        Shape::Sliding(size, slide, offset) => Window::Hop { slide, size, offset },
        Shape::Cumulating(size, step, offset) => Window::Cumulate { step, size, offset },
        Shape::Sessions(gap) => Window::Session { gap },
    }
}
