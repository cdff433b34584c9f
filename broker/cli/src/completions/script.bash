_PROGRAM() {
  local word
  COMPREPLY=()
  while IFS=$'\t' read -r word _; do
    if [[ $word != :files ]]; then
      COMPREPLY+=("$word")
    elif ! compopt -o default 2>/dev/null; then
      # Bash 3, which macOS has, lacks compopt.
      while IFS= read -r word; do COMPREPLY+=("$word"); done < <(compgen -f -- "$2")
    fi
  done < <("${1/#\~/$HOME}" completions bash --line="${COMP_LINE:0:COMP_POINT}" 2>/dev/null)
}

complete -F _PROGRAM PROGRAM
