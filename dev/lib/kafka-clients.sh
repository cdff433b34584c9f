# shellcheck shell=bash
# Gets Kafka's clients for Java, Go and JavaScript, which tests/kafka/drivers uses.

drivers=$root/tests/kafka/drivers

# pom.xml, go/go.mod and dev/check/python.d/requirements.txt have the versions of the other clients.
# npm installs the first release of @platformatic/kafka on Node.js 20, and the second from 22 on.
node_packages=(kafkajs@2.2.4 platformatic-1@npm:@platformatic/kafka@1.35.0 platformatic-2@npm:@platformatic/kafka@2.20.0)

get_jars() { # folder
  local profile
  for profile in java-3 java-4 spring; do
    mvn --quiet --batch-mode --strict-checksums --file "$drivers/pom.xml" --activate-profiles "$profile" -Dmaven.repo.local="$1/repository" \
      dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$1/$profile"
  done
  rm -r "$1/repository"
}

get_node_packages() { npm install --silent --no-audit --no-fund --ignore-scripts --prefix "$1" "${node_packages[@]}"; }

build_go_driver() { # folder
  export CGO_ENABLED=0 GOFLAGS='-mod=readonly -trimpath -buildvcs=false'
  go -C "$drivers/go" build -o "$1/driver" .
  go -C "$drivers/pinned" build -o "$1/pinned" .
}

# Tells the tests where they are.
get_other_clients() {
  local packages=(iproute2 kcat) kept=$cache/kafka-clients
  command -v go >/dev/null || fail "Go is missing: version 1.26 or later is needed to build the clients for Go (https://go.dev/doc/install)"
  command -v javac >/dev/null || packages+=(default-jdk-headless)
  command -v mvn >/dev/null || packages+=(maven)
  command -v npm >/dev/null || packages+=(npm)
  need_packages "testing Kafka's clients" "${packages[@]}"
  KAFKA_JARS=$kept/jars-$(content_hash "$drivers/pom.xml")
  KAFKA_GO=$kept/go-$({ content_hash "$drivers/go"; content_hash "$drivers/pinned"; go env GOVERSION GOARCH; } | sha256sum | cut -c1-16)
  local for_node
  for_node=$kept/node-$(sha256sum <<<"${node_packages[*]}" | cut -c1-16)
  KAFKA_NODE=$("$root/dev/tools" node)/bin/node
  [ -d "$KAFKA_JARS" ] || step "get the clients and tools for Java" cached "$KAFKA_JARS" get_jars
  [ -d "$for_node" ] || step "get the clients for Node.js" cached "$for_node" get_node_packages
  [ -d "$KAFKA_GO" ] || step "build the clients for Go" cached "$KAFKA_GO" build_go_driver
  export KAFKA_JARS KAFKA_GO KAFKA_NODE NODE_PATH=$for_node/node_modules
}
