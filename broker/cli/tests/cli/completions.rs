//! `completions` prints scripts that complete commands, values and the names of streams.

use std::{net::TcpListener, process::Command};

use crate::support::{BOTH, Broker, Running};

#[tokio::test]
async fn each_shell_gets_a_script_for_its_program() {
    let broker = Broker::start().await;
    for (run, program) in BOTH.into_iter().zip([" felix", " kubectl-felix"]) {
        for shell in ["bash", "zsh", "FISH"] {
            let script = run(&broker, &format!("completions {shell}")).ends(0).await.text;
            assert!(script.contains(program), "{script}");
        }
        run(&broker, "completions csh")
            .ends(2)
            .await
            .noted("bash, zsh, fish");
    }
}

#[test]
fn bash_completes_a_value() {
    for program in [env!("CARGO_BIN_EXE_felix"), env!("CARGO_BIN_EXE_kubectl-felix")] {
        let typing = r#"eval "$("$1" completions bash)"; COMP_LINE="felix streams create new --class d"; COMP_POINT=${#COMP_LINE}
            spec=($(complete -p "${1##*/}")); "${spec[${#spec[@]}-2]}" "$1" d --class; echo "${COMPREPLY[*]}""#;
        let typed = Command::new("bash")
            .args(["-c", typing, "bash", program])
            .output()
            .unwrap();
        assert_eq!(String::from_utf8_lossy(&typed.stdout), "durable\n", "{typed:?}");
    }
}

/// All that the command prints for this line.
async fn complete(mut command: tokio::process::Command, line: &str) -> String {
    let ended = Running(command.args(["--line", line]).spawn().unwrap())
        .ends(0)
        .await;
    ended.text + &ended.notes
}

#[tokio::test]
async fn the_names_of_streams_come_from_the_broker_that_the_line_names() {
    let broker = Broker::start().await;
    let felix = broker.command("felix", "completions bash");
    assert_eq!(complete(felix, "felix tail ").await, "orders\npayments\n");
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    for flag in [
        format!("--admin-api {}", silent.local_addr().unwrap()),
        "--data-dir=missing".to_owned(),
    ] {
        let felix = broker.command("felix", "completions bash --timeout 200ms");
        assert_eq!(complete(felix, &format!("felix {flag} tail ")).await, "");
    }
    broker.plugin("streams create audit").ends(0).await;
    for (line, names) in [
        ("kubectl-felix tail ", "audit\n"),
        ("kubectl-felix --cluster other tail ", ""),
    ] {
        assert_eq!(
            complete(broker.plugin_command("completions bash"), line).await,
            names
        );
    }
}
