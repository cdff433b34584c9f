# shellcheck shell=bash disable=SC2034 # not every script uses it
# The pinned tools for Python, in a virtual environment in the cache.

export PYTHONPYCACHEPREFIX=$cache/python/bytecode
# With that prefix, Python ignores the bytecode of its standard library. Unless it may write its own, it compiles it at each start.
unset PYTHONDONTWRITEBYTECODE

# need_python: sets $python_tools to the folder of their programs, and $pytest to that command. The environment is renamed when it
# is complete, which breaks the first line of its scripts; start those with `python -m`.
need_python() {
  # shellcheck disable=SC2046 # one argument for each package
  need_packages "the Python client" $(python_packages)
  require_python
  refuse_if_lacking
  python_tools=''
  need_environment python_tools "the tools for Python" "$root/dev/check/python.d/requirements.txt"
  pytest=("$python_tools/python" -m pytest --quiet -p no:cacheprovider)
}

# need_environment VARIABLE NAME REQUIREMENTS: sets VARIABLE to the folder of programs of a virtual environment with those packages.
need_environment() {
  local dir
  dir=$cache/python/$(python3 -V | cut -d ' ' -f 2)-$(content_hash "$3")
  [ -d "$dir" ] || step "install $2" cached "$dir" install_requirements "$3"
  printf -v "$1" %s "$dir/bin"
}

# install_wheel FOLDER: makes debug builds of the broker and the package felix, and installs the package in FOLDER/installed.
install_wheel() {
  CARGO=$root/dev/check/python.d/cargo "$python_tools/maturin" build --quiet --manifest-path "$root/broker/python/Cargo.toml" \
    --interpreter "$python_tools/python" --compression-method stored --out "$1"
  pip_install "$python_tools" --no-index --target "$1/installed" "$1"/felix_pubsub-*-abi3-*.whl
}

install_requirements() { # file folder
  python3 -m venv "$2"
  pip_install "$2/bin" --only-binary :all: --requirement "$1"
}

pip_install() { # folder-of-programs argument...
  "$1/python" -m pip install --quiet --disable-pip-version-check --no-compile "${@:2}"
}
