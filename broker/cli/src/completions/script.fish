function __PROGRAM_candidates
    set -l line (commandline --current-process --cut-at-cursor | string collect)
    set -l candidates (PROGRAM completions fish --line=$line 2>/dev/null)
    if test "$candidates" = :files
        set -l word (commandline --current-token --cut-at-cursor)
        set -l flag (string match --regex -- '^--[^=]*=' $word)
        string join \n -- "$flag"(__fish_complete_path (string replace --regex -- '^--[^=]*=' '' $word))
    else
        string join \n -- $candidates
    end
end

complete --command PROGRAM --no-files --arguments '(__PROGRAM_candidates)'
