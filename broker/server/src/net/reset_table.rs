//! The reset book: who is connected, written down for the next process. A broker that was killed says nothing to its clients, so the next one tells
//! those in the book that their connections are gone, by a stateless reset. A client that is idle need not ask for that.

mod file;
mod sender;
mod slots;

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use tokio::{sync::Notify, task::spawn_blocking};
use tokio_util::sync::CancellationToken;

pub(crate) use file::BookFile;
pub(crate) use sender::Teller;
pub(crate) use slots::Entry;

/// The clients of this process, each with a slot of the book. There are as many slots as there were connections at a time.
#[derive(Debug, Default)]
pub(crate) struct ResetBook {
    table: Mutex<Table>,
    changed: Notify,
}

/// What the book does not say yet, by slot: at most one change for each.
type Changes = BTreeMap<u32, Option<Entry>>;

#[derive(Debug, Default)]
struct Table {
    changes: Changes,
    free: Vec<u32>,
    slots: u32,
}

/// A client that is remembered until this is dropped.
#[derive(Debug)]
pub(crate) struct Remembered {
    book: Arc<ResetBook>,
    slot: u32,
}

impl ResetBook {
    /// Remembers a client whose handshake is complete: nobody else is ever written down, so nobody else is ever told anything.
    /// Does not wait for the book.
    pub(crate) fn remember(self: &Arc<Self>, client: Entry) -> Remembered {
        let mut table = self.lock();
        let slot = table.free.pop().unwrap_or_else(|| {
            table.slots += 1;
            table.slots - 1
        });
        table.changes.insert(slot, Some(client));
        drop(table);
        self.changed.notify_one();
        Remembered {
            book: Arc::clone(self),
            slot,
        }
    }

    fn take_changes(&self) -> Changes {
        std::mem::take(&mut self.lock().changes)
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Remembered {
    fn drop(&mut self) {
        let mut table = self.book.lock();
        table.changes.insert(self.slot, None);
        table.free.push(self.slot);
        drop(table);
        self.book.changed.notify_one();
    }
}

/// Tells the clients of the former process, then keeps the book until the broker stops, and leaves it empty: a broker that
/// stops in order has told its clients itself. Nothing here fails the broker: where the book cannot be kept, clients find
/// out by their own pings.
pub(crate) async fn keep(book: Arc<ResetBook>, file: BookFile, teller: Teller, stop: CancellationToken) {
    let begun = stop.run_until_cancelled(begin(file, &teller)).await;
    let Some((mut file, mut failing)) = begun.flatten() else {
        return;
    };
    loop {
        let going_on = stop.run_until_cancelled(book.changed.notified()).await.is_some();
        let changes = book.take_changes();
        let written = with(file, move |file| {
            if going_on {
                file.write(&changes)
            } else {
                file.clear()
            }
        });
        let Some((kept, written)) = written.await else {
            return;
        };
        note(&kept, written, &mut failing);
        if !going_on {
            return;
        }
        file = kept;
    }
}

/// The book is cleared only when its clients have been told: a process that ends before leaves that to the next. Says also
/// whether that failed.
async fn begin(file: BookFile, teller: &Teller) -> Option<(BookFile, bool)> {
    let (file, former) = with(file, |file| file.read()).await?;
    match former {
        Ok(former) => {
            if former.damaged > 0 {
                tracing::warn!(
                    file = %file.path().display(), damaged = former.damaged,
                    "some of the former process's clients are not known; they find out by their pings"
                );
            }
            if !former.clients.is_empty() {
                let told = teller.tell(&former.clients).await;
                tracing::info!(
                    told,
                    "clients of the former process are told that their connections are gone"
                );
            }
        }
        Err(error) => tracing::warn!(
            file = %file.path().display(), %error,
            "the former process's clients are not known; they find out by their pings"
        ),
    }
    let (file, cleared) = with(file, BookFile::clear).await?;
    let mut failing = false;
    note(&file, cleared, &mut failing);
    Some((file, failing))
}

/// Does what blocks where it may. `None` after a panic, which has said so itself.
async fn with<T: Send + 'static>(
    mut file: BookFile,
    act: impl FnOnce(&mut BookFile) -> T + Send + 'static,
) -> Option<(BookFile, T)> {
    let acted = spawn_blocking(move || {
        let result = act(&mut file);
        (file, result)
    });
    acted.await.ok()
}

/// Says once that the book cannot be written, for as long as that lasts.
fn note(file: &BookFile, written: io::Result<()>, failing: &mut bool) {
    match written {
        Ok(()) => *failing = false,
        Err(error) if !*failing => {
            *failing = true;
            tracing::warn!(
                file = %file.path().display(), %error,
                "clients cannot be remembered; after a crash they find out by their pings"
            );
        }
        Err(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::{file::Former, *};

    fn client(number: u8) -> Entry {
        Entry {
            id: felix_quic::ConnectionId::new(&[number; 8]),
            remote: ([127, 0, 0, number], 4000).into(),
            local: None,
        }
    }

    fn written(book: &ResetBook, file: &mut BookFile) -> Vec<Entry> {
        file.write(&book.take_changes()).unwrap();
        let Former { clients, damaged } = file.read().unwrap();
        assert_eq!(damaged, 0);
        clients
    }

    #[test]
    fn slots_are_used_again_and_the_book_says_who_is_there() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("peers");
        let mut file = BookFile::new(path.clone(), &[7; 64]);
        let book = Arc::new(ResetBook::default());
        let first = book.remember(client(1));
        let _second = book.remember(client(2));
        assert_eq!(written(&book, &mut file), [client(1), client(2)]);
        drop(first);
        assert_eq!(written(&book, &mut file), [client(2)]);
        let _third = book.remember(client(3));
        // One that comes and goes between two writes leaves nothing.
        drop(book.remember(client(4)));
        assert_eq!(written(&book, &mut file), [client(3), client(2)]);
        let slots = std::fs::metadata(path).unwrap().len() / slots::SLOT_BYTES as u64;
        assert_eq!(slots, 3);
    }
}
