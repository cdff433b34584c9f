//! Which streams may take dead letters. A job is acknowledged once its letter is, so the letter must be as safe as the job was.

use felix_wire::StreamClass;

/// Why a stream must not take the dead letters of another one.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum UnsuitableStream {
    /// It keeps only the last record of each key.
    #[error(
        "it is compacted, so it keeps only the last dead letter of each key; use a dead-letter stream that is not compacted"
    )]
    Compacted,
    /// It acknowledges a letter before the sync.
    #[error("it has a syncInterval, so a crash can lose dead letters; use a dead-letter stream without one")]
    PeriodicSync,
    /// It loses records that the stream of the jobs would keep.
    #[error(
        "it is a {class} stream, which can lose what a {needed} stream keeps; use a dead-letter stream of the class {needed}"
    )]
    Weaker {
        /// Its class.
        class: &'static str,
        /// The class of the jobs' stream.
        needed: &'static str,
    },
}

/// Checks a stream of the class `letters` for the dead letters of a stream of the class `jobs`.
pub fn check_stream(
    jobs: StreamClass,
    letters: StreamClass,
    is_compacted: bool,
) -> Result<(), UnsuitableStream> {
    let (needed_strength, needed) = strength_and_name(jobs);
    let (strength, class) = strength_and_name(letters);
    if is_compacted {
        Err(UnsuitableStream::Compacted)
    } else if letters == StreamClass::PeriodicSync {
        Err(UnsuitableStream::PeriodicSync)
    } else if strength < needed_strength {
        Err(UnsuitableStream::Weaker { class, needed })
    } else {
        Ok(())
    }
}

/// A class that this version does not know counts as the strongest. The acknowledgement of each letter tells what it really keeps.
fn strength_and_name(class: StreamClass) -> (u8, &'static str) {
    if class == StreamClass::Memory {
        (0, "memory")
    } else if class == StreamClass::Durable || class == StreamClass::PeriodicSync {
        (1, "durable")
    } else {
        (2, "quorum")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_with_a_sync_interval_has_jobs_but_takes_no_letters() {
        let periodic = StreamClass::PeriodicSync;
        for jobs in [StreamClass::Memory, periodic, StreamClass::Durable] {
            assert_eq!(
                check_stream(jobs, periodic, false),
                Err(UnsuitableStream::PeriodicSync)
            );
        }
        assert_eq!(check_stream(periodic, StreamClass::Durable, false), Ok(()));
        assert!(check_stream(periodic, StreamClass::Memory, false).is_err());
    }

    #[test]
    fn only_a_weaker_or_compacted_stream_is_refused() {
        let classes = [StreamClass::Memory, StreamClass::Durable, StreamClass::Quorum];
        for (needed, jobs) in classes.into_iter().enumerate() {
            for (strength, letters) in classes.into_iter().enumerate() {
                assert_eq!(check_stream(jobs, letters, false).is_ok(), strength >= needed);
                assert_eq!(
                    check_stream(jobs, letters, true),
                    Err(UnsuitableStream::Compacted)
                );
            }
        }
    }
}
