//! Lets blocking work ask whether another peer has taken it over.
//!
//! The check belongs to the thread, so it reaches a sink through traits that have no parameter for it.

use std::cell::RefCell;

type Check = Box<dyn Fn() -> bool>;

thread_local! {
    static CHECK: RefCell<Option<Check>> = const { RefCell::new(None) };
}

/// Runs work for which `check` answers [`holds`].
pub fn run<T>(check: impl Fn() -> bool + 'static, work: impl FnOnce() -> T) -> T {
    struct Restore(Option<Check>);
    impl Drop for Restore {
        fn drop(&mut self) {
            CHECK.set(self.0.take());
        }
    }
    let _outer = Restore(CHECK.replace(Some(Box::new(check))));
    work()
}

/// Whether it is proven that no successor had begun this thread's work when the call was made. May block. Work
/// outside [`run`] has no successor.
pub fn holds() -> bool {
    CHECK.with_borrow(|check| check.as_ref().is_none_or(|check| check()))
}
