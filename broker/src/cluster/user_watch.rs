//! Tells the connections of a user when its stored credentials change. Those of other users are not woken.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::machine::image::{Credentials, Image, SharedMap};

#[derive(Default)]
pub(crate) struct UserWatch(Mutex<Users>);

#[derive(Default)]
struct Users {
    /// Of the newest image.
    stored: SharedMap<Arc<str>, Arc<Credentials>>,
    watched: HashMap<Arc<str>, watch::Sender<Option<Arc<Credentials>>>>,
}

impl UserWatch {
    /// The user's credentials; `None` while it has none.
    pub(crate) fn subscribe(&self, user: &Arc<str>) -> watch::Receiver<Option<Arc<Credentials>>> {
        let Users { stored, watched } = &mut *self.0.lock();
        watched.entry(Arc::clone(user)).or_insert_with(|| watch::Sender::new(stored.get(user).cloned())).subscribe()
    }

    pub(super) fn update(&self, image: &Image) {
        let Users { stored, watched } = &mut *self.0.lock();
        if stored.ptr_eq(&image.users) {
            return;
        }
        stored.clone_from(&image.users);
        watched.retain(|user, sender| {
            let present = stored.get(user).cloned();
            sender.send_if_modified(|known| std::mem::replace(known, present) != *known);
            !sender.is_closed()
        });
    }
}
