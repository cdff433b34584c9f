//! `completions` prints scripts that know the public commands.

use std::process::Command;

use crate::support::{BOTH, Broker};

#[tokio::test]
async fn each_shell_gets_the_commands_and_flags() {
    let broker = Broker::start().await;
    for (run, own_flag) in BOTH.into_iter().zip(["data-dir", "namespace"]) {
        for shell in ["bash", "zsh", "FISH"] {
            let script = run(&broker, &format!("completions {shell}")).ends(0).await.text;
            for word in ["subscriptions", "retention-age", own_flag] {
                assert!(script.contains(word), "{shell} lacks {word}");
            }
            assert!(!script.contains("relay"), "{shell}");
        }
        run(&broker, "completions csh")
            .ends(2)
            .await
            .noted("bash, zsh, fish");
    }
}

#[tokio::test]
async fn bash_completes_a_value() {
    let broker = Broker::start().await;
    for (run, program) in BOTH.into_iter().zip(["felix", "kubectl-felix"]) {
        let script = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&script, run(&broker, "completions bash").ends(0).await.bytes).unwrap();
        let typing = r#"source "$1"; COMP_WORDS=("$2" streams create new --class d); COMP_CWORD=5
            spec=($(complete -p "$2")); "${spec[${#spec[@]}-2]}" "$2" d --class; echo "${COMPREPLY[*]}""#;
        let mut bash = Command::new("bash");
        let typed = bash
            .args(["-c", typing, "bash"])
            .arg(script.path())
            .arg(program)
            .output()
            .unwrap();
        assert_eq!(String::from_utf8_lossy(&typed.stdout), "durable\n", "{typed:?}");
    }
}
