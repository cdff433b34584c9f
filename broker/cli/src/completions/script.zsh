#compdef PROGRAM

_PROGRAM() {
  local -a candidates
  candidates=(${(f)"$(${~words[1]} completions zsh --line="${words[1,CURRENT-1]} $PREFIX" 2>/dev/null)"})
  if [[ $candidates == :files ]]; then
    compset -P '--[^=]#='
    _files
  else
    candidates=(${candidates/$'\t'/:})
    _describe PROGRAM candidates
  fi
}

if [[ $funcstack[1] == _PROGRAM ]]; then
  _PROGRAM "$@"
else
  compdef _PROGRAM PROGRAM
fi
