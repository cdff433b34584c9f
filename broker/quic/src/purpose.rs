//! [`Purpose`]: why a client opens a connection. The last bytes of its first destination connection id tell that, because a server
//! has to admit a connection and fix the window of its streams before the handshake.

/// Why a client opens a connection. All but the first replace another connection to the same server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// It asks for nothing special.
    Ordinary,
    /// It leaves TCP, and so frees memory of the server.
    ReturnToUdp,
    /// It takes its bulk traffic to TCP.
    BulkOverTcp,
    /// The window of a stream is too small for its path.
    LargeWindows,
}

impl Purpose {
    /// The bytes with which the connection id ends.
    pub const fn mark(self) -> &'static [u8] {
        match self {
            Self::Ordinary => b"",
            Self::ReturnToUdp => b"-tcp",
            Self::BulkOverTcp => b"+tcp",
            Self::LargeWindows => b"+win",
        }
    }

    /// Whether the connection only gains speed, so that a server may decline it.
    pub const fn is_bulk(self) -> bool {
        matches!(self, Self::BulkOverTcp | Self::LargeWindows)
    }

    pub(crate) fn of(id: &[u8]) -> Self {
        [Self::ReturnToUdp, Self::BulkOverTcp, Self::LargeWindows]
            .into_iter()
            .find(|purpose| id.ends_with(purpose.mark()))
            .unwrap_or(Self::Ordinary)
    }
}
