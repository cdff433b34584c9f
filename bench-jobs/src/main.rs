//! The entry point of `felix-bench`. All else is in the library, so that the commands' futures are compiled once.

fn main() -> std::process::ExitCode {
    felix_bench::main()
}
