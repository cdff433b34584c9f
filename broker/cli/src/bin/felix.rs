//! The program `felix`.

fn main() -> std::process::ExitCode {
    felix_cli::felix()
}
