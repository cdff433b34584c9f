//! The program `felix-experiments`, which no release has.

fn main() -> std::process::ExitCode {
    felix_bench::experiments::main()
}
