//! Opens the connections or subscriptions of many clients, several at a time.

use std::sync::Arc;

use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// Maximum number of clients that connect at the same time, because handshakes are expensive.
pub const CONCURRENT_CONNECTS_MAX: usize = 16;

/// Returns what was opened, in the given order. The first failure ends all others.
pub async fn open_all<T, F>(openings: impl Iterator<Item = F>) -> anyhow::Result<Vec<T>>
where
    T: Send + 'static,
    F: Future<Output = anyhow::Result<T>> + Send + 'static,
{
    let permits = Arc::new(Semaphore::new(CONCURRENT_CONNECTS_MAX));
    let mut tasks = JoinSet::new();
    for (number, opening) in openings.enumerate() {
        let permits = permits.clone();
        tasks.spawn(async move {
            let _permit = permits.acquire().await?;
            anyhow::Ok((number, opening.await?))
        });
    }
    let mut all = Vec::with_capacity(tasks.len());
    while let Some(opened) = tasks.join_next().await {
        all.push(opened??);
    }
    all.sort_unstable_by_key(|(number, _)| *number);
    Ok(all.into_iter().map(|(_, opened)| opened).collect())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn openings_overlap_up_to_the_limit_and_keep_their_order() {
        let numbers = 0..2 * CONCURRENT_CONNECTS_MAX as u64;
        let open = |number| async move {
            tokio::time::sleep(Duration::from_millis(1100 - number)).await;
            Ok(number)
        };
        let began = tokio::time::Instant::now();
        assert_eq!(
            open_all(numbers.clone().map(open)).await.unwrap(),
            Vec::from_iter(numbers)
        );
        assert_eq!(began.elapsed().as_secs(), 2);
    }
}
