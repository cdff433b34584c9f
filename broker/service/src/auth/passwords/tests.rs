//! The clock stands still while a password is hashed, so the time that an attempt takes is the sum of its pauses.

use super::*;

const RIGHT: &str = "correct horse battery";
const WRONG: &str = "correct horse staple";
const HASH: &str =
    "$pbkdf2-sha512$i=210000$qOz9rGzb15gcPcAuOG9SfQ$T88In5HvBVmYVB6xaMUKobjgWy4njTCFVo64y8blNpM";

fn address(host: u8) -> IpAddr {
    [127, 0, 0, host].into()
}

/// Whether the attempt succeeds, and how long it has paused.
async fn attempt(passwords: &Arc<Passwords>, host: u8, name: &str, password: &str) -> (bool, Duration) {
    let users = ["ann", "bob"].map(|name| User {
        name: name.to_owned(),
        password_hash: HASH.to_owned(),
    });
    let start = Instant::now();
    let user = passwords.check(&users, address(host), name.as_bytes(), password.as_bytes());
    (user.await.is_some(), start.elapsed())
}

#[tokio::test(start_paused = true)]
async fn a_guess_delays_only_its_own_address_and_name_even_if_the_guesser_leaves() {
    let passwords = Passwords::new();
    for name in ["ann", "bob"] {
        assert_eq!(attempt(&passwords, 1, name, RIGHT).await, (true, Duration::ZERO));
    }
    let _busy = passwords.turn(Queue::Hashing).await;
    let guess = time::timeout(Duration::ZERO, attempt(&passwords, 2, "ann", WRONG));
    assert!(guess.await.is_err());
    assert_eq!(attempt(&passwords, 1, "ann", RIGHT).await, (true, Duration::ZERO));
    assert_eq!(attempt(&passwords, 2, "bob", RIGHT).await, (true, Duration::ZERO));
    assert_eq!(attempt(&passwords, 2, "ann", RIGHT).await, (true, GUESS_PAUSE));
    assert_eq!(attempt(&passwords, 2, "ann", RIGHT).await, (true, Duration::ZERO));
}

#[tokio::test(start_paused = true)]
async fn clients_with_an_old_password_cause_one_pause_together() {
    let passwords = Passwords::new();
    let stale = || futures::future::join_all((0..15).map(|_| attempt(&passwords, 1, "ann", WRONG)));
    let (refused, right) = tokio::join!(stale(), async {
        // This lets the others go first.
        time::sleep(GUESS_PAUSE / 2).await;
        attempt(&passwords, 1, "ann", RIGHT).await
    });
    assert!(refused.iter().all(|(is_right, _)| !is_right));
    assert!(right.0 && right.1 < 5 * GUESS_PAUSE, "{right:?}");
    assert_eq!(stale().await, [(false, Duration::ZERO); 15]);
    assert_eq!(attempt(&passwords, 1, "ann", RIGHT).await, (true, Duration::ZERO));
}

#[tokio::test(start_paused = true)]
async fn a_refused_password_is_right_once_the_user_has_it_and_few_are_remembered() {
    let passwords = Passwords::new();
    let before = [User {
        name: "ann".to_owned(),
        password_hash: HASH.replace("T88I", "AAAA"),
    }];
    let early = passwords.check(&before, address(1), b"ann", RIGHT.as_bytes());
    assert!(early.await.is_none());
    assert!(attempt(&passwords, 1, "ann", RIGHT).await.0);
    for attempt in 0..2 * MAX_REFUSED as u64 {
        passwords.record_refusal(attempt);
    }
    assert_eq!(passwords.refused.lock().len(), MAX_REFUSED);
}

#[tokio::test(start_paused = true)]
async fn an_unknown_user_is_hashed_and_paused_like_a_wrong_password() {
    for (name, password) in [("ann", WRONG), ("eve", RIGHT)] {
        let passwords = Passwords::new();
        assert_eq!(
            attempt(&passwords, 1, name, password).await,
            (false, Duration::ZERO)
        );
        let paused = async |queue| passwords.queue(queue).lock().await.unwrap() - Instant::now();
        assert!(paused(Queue::Hashing).await > Duration::from_millis(10), "{name}");
        let login = Queue::Login(address(1), passwords.hasher.hash_one(name.as_bytes()));
        assert_eq!(paused(login).await, GUESS_PAUSE);
        assert_eq!(paused(Queue::Address(address(1))).await, Duration::ZERO);
    }
}

#[tokio::test(start_paused = true)]
async fn a_first_login_overtakes_the_guesses_of_many_connections_and_addresses() {
    let passwords = Passwords::new();
    for host in 10..20 {
        *passwords.turn(Queue::Address(address(host))).await = Some(Instant::now());
    }
    let busy = passwords.turn(Queue::Hashing).await;
    let guess = |(number, host): (usize, u8)| {
        let passwords = Arc::clone(&passwords);
        tokio::spawn(async move { attempt(&passwords, host, &number.to_string(), WRONG).await })
    };
    let guesses: Vec<_> = [2; 10].into_iter().chain(10..20).enumerate().map(guess).collect();
    // The paused clock moves on once all of them wait.
    time::sleep(GUESS_PAUSE).await;
    drop(busy);
    assert!(attempt(&passwords, 1, "ann", RIGHT).await.0);
    assert_eq!(guesses.iter().filter(|guess| guess.is_finished()).count(), 2);
}

#[tokio::test(start_paused = true)]
async fn idle_queues_are_forgotten_but_no_pause_and_no_turn() {
    let passwords = Passwords::new();
    let start = Instant::now();
    let _held = passwords.turn(Queue::Hashing).await;
    *passwords.turn(Queue::Suspects).await = Some(start + GUESS_PAUSE);
    for name in 0..10 * MAX_IDLE_QUEUES as u64 {
        *passwords.turn(Queue::Login(address(1), name)).await = Some(start);
        assert!(passwords.queues.lock().len() <= 4 * MAX_IDLE_QUEUES);
    }
    assert!(passwords.queue(Queue::Hashing).try_lock().is_err());
    passwords.turn(Queue::Suspects).await;
    assert_eq!(start.elapsed(), GUESS_PAUSE);
}
