//! The stateless-reset table: a file that lists the connected clients for the broker's next process. A broker that is killed cannot
//! close its connections, so the next process sends each listed client a QUIC stateless reset. An idle client then reconnects at
//! once, and not only after its next ping.

mod file;
mod sender;
mod slots;

use std::{collections::BTreeMap, io, sync::Arc};

use parking_lot::Mutex;
use tokio::{sync::Notify, task::spawn_blocking};
use tokio_util::sync::CancellationToken;

pub(crate) use file::ResetTableFile;
pub(crate) use sender::ResetSender;
pub(crate) use slots::Entry;

/// The clients of this process, each with a slot of the file. There are as many slots as the peak number of connections.
#[derive(Debug, Default)]
pub(crate) struct ResetTable {
    state: Mutex<State>,
    changed: Notify,
}

/// The changes that the file does not have yet, by slot: at most one for each.
type Changes = BTreeMap<u32, Option<Entry>>;

#[derive(Debug, Default)]
struct State {
    changes: Changes,
    free: Vec<u32>,
    slots: u32,
}

/// Keeps a client in the table until this is dropped.
#[derive(Debug)]
pub(crate) struct ResetEntryGuard {
    table: Arc<ResetTable>,
    slot: u32,
}

impl ResetTable {
    /// Adds a client whose handshake is complete. No other address is ever listed, so resets cannot be reflected at a forged one.
    /// This does not wait for the file.
    pub(crate) fn remember(self: &Arc<Self>, client: Entry) -> ResetEntryGuard {
        let mut table = self.state.lock();
        let slot = table.free.pop().unwrap_or_else(|| {
            table.slots += 1;
            table.slots - 1
        });
        table.changes.insert(slot, Some(client));
        drop(table);
        self.changed.notify_one();
        ResetEntryGuard {
            table: Arc::clone(self),
            slot,
        }
    }

    fn take_changes(&self) -> Changes {
        std::mem::take(&mut self.state.lock().changes)
    }
}

impl Drop for ResetEntryGuard {
    fn drop(&mut self) {
        let mut table = self.table.state.lock();
        table.changes.insert(self.slot, None);
        table.free.push(self.slot);
        drop(table);
        self.table.changed.notify_one();
    }
}

/// Sends resets to the clients of the former process, then keeps the file up to date until the broker stops. It leaves the file
/// empty, because a broker that stops in order closes its connections itself. No error here fails the broker: without the file,
/// clients notice a restart by their own pings.
pub(crate) async fn keep(
    table: Arc<ResetTable>,
    file: ResetTableFile,
    reset_sender: ResetSender,
    stop: CancellationToken,
) {
    let begun = stop.run_until_cancelled(begin(file, &reset_sender)).await;
    let Some((mut file, mut failing)) = begun.flatten() else {
        return;
    };
    loop {
        let is_running = stop.run_until_cancelled(table.changed.notified()).await.is_some();
        let changes = table.take_changes();
        let written = blocking(file, move |file| {
            if is_running {
                file.write(&changes)
            } else {
                file.clear()
            }
        });
        let Some((kept, written)) = written.await else {
            return;
        };
        log_failure(&kept, written, &mut failing);
        if !is_running {
            return;
        }
        file = kept;
    }
}

/// Sends the resets and then clears the file. In this order, a process that dies in between leaves the work to the next one. Also
/// returns whether clearing has failed.
async fn begin(file: ResetTableFile, reset_sender: &ResetSender) -> Option<(ResetTableFile, bool)> {
    let (file, former) = blocking(file, |file| file.read()).await?;
    match former {
        Ok(former) => {
            if former.damaged > 0 {
                tracing::warn!(
                    file = %file.path().display(), damaged = former.damaged,
                    "some of the former process's clients are unknown; they notice the restart at their next ping"
                );
            }
            if !former.clients.is_empty() {
                let sent = reset_sender.send_all(&former.clients).await;
                tracing::info!(sent, "sent stateless resets to the clients of the former process");
            }
        }
        Err(error) => tracing::warn!(
            file = %file.path().display(), %error,
            "the former process's clients are unknown; they notice the restart at their next ping"
        ),
    }
    let (file, cleared) = blocking(file, ResetTableFile::clear).await?;
    let mut failing = false;
    log_failure(&file, cleared, &mut failing);
    Some((file, failing))
}

/// Runs `act` on a thread that may block. Returns `None` after a panic, which has been logged already.
async fn blocking<T: Send + 'static>(
    mut file: ResetTableFile,
    act: impl FnOnce(&mut ResetTableFile) -> T + Send + 'static,
) -> Option<(ResetTableFile, T)> {
    let acted = spawn_blocking(move || {
        let result = act(&mut file);
        (file, result)
    });
    acted.await.ok()
}

/// Logs a failed write, but only the first of a series.
fn log_failure(file: &ResetTableFile, written: io::Result<()>, failing: &mut bool) {
    match written {
        Ok(()) => *failing = false,
        Err(error) if !*failing => {
            *failing = true;
            tracing::warn!(
                file = %file.path().display(), %error,
                "cannot write the stateless-reset table; after a crash, clients notice the restart at their next ping"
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

    fn written(table: &ResetTable, file: &mut ResetTableFile) -> Vec<Entry> {
        file.write(&table.take_changes()).unwrap();
        let Former { clients, damaged } = file.read().unwrap();
        assert_eq!(damaged, 0);
        clients
    }

    #[test]
    fn slots_are_reused_and_the_file_lists_the_connected_clients() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("peers");
        let mut file = ResetTableFile::new(path.clone(), &[7; 64]);
        let table = Arc::new(ResetTable::default());
        let first = table.remember(client(1));
        let _second = table.remember(client(2));
        assert_eq!(written(&table, &mut file), [client(1), client(2)]);
        drop(first);
        assert_eq!(written(&table, &mut file), [client(2)]);
        let _third = table.remember(client(3));
        // One that comes and goes between two writes leaves nothing.
        drop(table.remember(client(4)));
        assert_eq!(written(&table, &mut file), [client(3), client(2)]);
        let slots = std::fs::metadata(path).unwrap().len() / slots::SLOT_BYTES as u64;
        assert_eq!(slots, 3);
    }
}
