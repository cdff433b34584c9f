//! Sends each new token to the broker over the existing connection, so that the connection outlives the token of its hello.

use std::sync::Arc;

use bytes::Bytes;
use felix_wire::{Frame, RenewToken};
use tokio::sync::mpsc;

use super::control::Request;
use crate::token::Tokens;

/// Runs until the control stream ends. `in_force` is the token of the hello.
pub(super) async fn run(tokens: Arc<Tokens>, in_force: Bytes, requests: mpsc::Sender<Request>) {
    tokio::select! {
        () = requests.closed() => {}
        _ = renew(&tokens, in_force, &requests) => {}
    }
}

async fn renew(tokens: &Tokens, mut in_force: Bytes, requests: &mpsc::Sender<Request>) -> Option<()> {
    loop {
        tokio::time::sleep(tokens.interval).await;
        let Some(token) = tokens.newest().await.ok().filter(|token| *token != in_force) else {
            continue;
        };
        let (request, answered) = Request::new(Frame::RenewToken(RenewToken { token: token.clone() }));
        requests.send(request).await.ok()?;
        match answered.await.ok()? {
            Ok(_) => in_force = token,
            // The token is sent again at the next interval, when the broker may have its key.
            Err(error) => tracing::warn!(
                code = %error.code,
                reason = error.message,
                "the broker refused the new token; the former one stays in force until it expires"
            ),
        }
    }
}
