//! Wakes an event loop without calling Python: a waker queues its token, and writes to a socket that the loop watches.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex};
use std::task::Wake;

use pyo3::prelude::*;

use crate::operation::Waker;
use crate::shared::lock;

/// The wake-ups of one event loop.
#[pyclass(frozen, module = "felix._native")]
pub(crate) struct Wakeups(Arc<Queue>);

/// The socket holds one byte while there are tokens, and none otherwise. So many wake-ups share one system call.
struct Queue {
    tokens: Mutex<BTreeSet<u64>>,
    reader: UnixStream,
    writer: UnixStream,
}

#[pymethods]
impl Wakeups {
    #[new]
    fn new() -> PyResult<Self> {
        let (reader, writer) = UnixStream::pair()?;
        reader.set_nonblocking(true)?;
        writer.set_nonblocking(true)?;
        Ok(Self(Arc::new(Queue {
            tokens: Mutex::default(),
            reader,
            writer,
        })))
    }

    /// The file descriptor that is readable while `take` has tokens.
    fn fileno(&self) -> RawFd {
        self.0.reader.as_raw_fd()
    }

    fn waker(&self, token: u64) -> Waker {
        let queue = self.0.clone();
        Waker(Arc::new(TokenWaker { queue, token }).into())
    }

    /// The tokens that were woken since the last call, lowest first.
    fn take(&self) -> Vec<u64> {
        let mut tokens = lock(&self.0.tokens);
        // The read fails only if there is no byte.
        (&self.0.reader).read_exact(&mut [0]).ok();
        std::mem::take(&mut *tokens).into_iter().collect()
    }
}

struct TokenWaker {
    queue: Arc<Queue>,
    token: u64,
}

impl Wake for TokenWaker {
    fn wake(self: Arc<Self>) {
        let mut tokens = lock(&self.queue.tokens);
        if tokens.is_empty() {
            // The socket is empty and both of its ends are open, so the write cannot fail.
            (&self.queue.writer).write_all(&[0]).ok();
        }
        tokens.insert(self.token);
    }
}
