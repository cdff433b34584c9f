//! The plugin `kubectl felix`.

fn main() -> std::process::ExitCode {
    felix_cli::kubectl_felix()
}
