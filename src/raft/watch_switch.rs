//! Temporary: chooses between our watch channel and Tokio's at run time, so that they can be compared.

use super::watch as own;
use openraft::async_runtime::watch::{self, RecvError, SendError, WatchReceiver, WatchSender};
use std::ops::Deref;
use std::sync::RwLockReadGuard;

/// Makes either kind of channel.
pub struct Watch;

/// Either kind of sender.
pub enum Sender<T> {
    Own(own::Sender<T>),
    Tokio(tokio::sync::watch::Sender<T>),
}

/// Either kind of receiver.
pub enum Receiver<T> {
    Own(own::Receiver<T>),
    Tokio(tokio::sync::watch::Receiver<T>),
}

/// Either kind of borrow.
pub enum Ref<'a, T> {
    Own(RwLockReadGuard<'a, T>),
    Tokio(tokio::sync::watch::Ref<'a, T>),
}

impl<T> Deref for Ref<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        match self {
            Ref::Own(value) => value,
            Ref::Tokio(value) => value,
        }
    }
}

impl watch::Watch for Watch {
    type Sender<T: Send + Sync> = Sender<T>;
    type Receiver<T: Send + Sync> = Receiver<T>;
    type Ref<'a, T: Send + 'a> = Ref<'a, T>;

    fn channel<T: Send + Sync>(first: T) -> (Sender<T>, Receiver<T>) {
        if crate::flow::switch::is_off("watch") {
            let (sender, receiver) = tokio::sync::watch::channel(first);
            (Sender::Tokio(sender), Receiver::Tokio(receiver))
        } else {
            let (sender, receiver) = <own::Watch as watch::Watch>::channel(first);
            (Sender::Own(sender), Receiver::Own(receiver))
        }
    }
}

impl<T: Send + Sync> WatchSender<Watch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        match self {
            Sender::Own(sender) => sender.send(value),
            Sender::Tokio(sender) => sender.send(value).map_err(|error| SendError(error.0)),
        }
    }

    fn send_if_modified<F: FnOnce(&mut T) -> bool>(&self, modify: F) -> bool {
        match self {
            Sender::Own(sender) => sender.send_if_modified(modify),
            Sender::Tokio(sender) => sender.send_if_modified(modify),
        }
    }

    fn borrow_watched(&self) -> Ref<'_, T> {
        match self {
            Sender::Own(sender) => Ref::Own(sender.borrow_watched()),
            Sender::Tokio(sender) => Ref::Tokio(sender.borrow()),
        }
    }

    fn subscribe(&self) -> Receiver<T> {
        match self {
            Sender::Own(sender) => Receiver::Own(sender.subscribe()),
            Sender::Tokio(sender) => Receiver::Tokio(sender.subscribe()),
        }
    }
}

impl<T: Send + Sync> WatchReceiver<Watch, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        match self {
            Receiver::Own(receiver) => receiver.changed().await,
            Receiver::Tokio(receiver) => receiver.changed().await.map_err(|_| RecvError(())),
        }
    }

    fn borrow_watched(&self) -> Ref<'_, T> {
        match self {
            Receiver::Own(receiver) => Ref::Own(receiver.borrow_watched()),
            Receiver::Tokio(receiver) => Ref::Tokio(receiver.borrow()),
        }
    }

    fn borrow_and_update(&mut self) -> Ref<'_, T> {
        match self {
            Receiver::Own(receiver) => Ref::Own(receiver.borrow_and_update()),
            Receiver::Tokio(receiver) => Ref::Tokio(receiver.borrow_and_update()),
        }
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        match self {
            Sender::Own(sender) => Sender::Own(sender.clone()),
            Sender::Tokio(sender) => Sender::Tokio(sender.clone()),
        }
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        match self {
            Receiver::Own(receiver) => Receiver::Own(receiver.clone()),
            Receiver::Tokio(receiver) => Receiver::Tokio(receiver.clone()),
        }
    }
}
