// A producer or a consumer for the pods of tests/shared/kafka.rs: franz-go with its default settings. Both run until they are stopped.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

// Other scenarios need the processors, too.
const interval = 100 * time.Millisecond

var (
	address   = flag.String("address", "", "the bootstrap address")
	caFile    = flag.String("ca", "", "the file with the trusted CAs")
	topic     = flag.String("topic", "", "the topic")
	user      = flag.String("user", "", "produce as this user, whose password is in the variable PASSWORD")
	group     = flag.String("group", "", "consume in this group")
	tokenFile = flag.String("token-file", "", "the file with the token")

	partitionsPerTransaction = flag.Int("partitions-per-transaction", 0, "produce in transactions, each on this many partitions")
	readCommitted            = flag.Bool("read-committed", false, "consume only committed records")
)

func main() {
	flag.Parse()
	if flag.NArg() > 0 {
		tryAll(flag.Args())
	} else if *partitionsPerTransaction > 0 {
		transact()
	} else if *group == "" {
		produce()
	} else {
		consume()
	}
}

// produce sends 0, 1, 2 and so on, and prints each record once it is acknowledged.
func produce() {
	client := connect(producerOptions()...)
	for number := 0; ; number++ {
		text := strconv.Itoa(number)
		client.Produce(context.Background(), kgo.KeyStringRecord(text, text), func(record *kgo.Record, err error) {
			must(err)
			show(record)
		})
		time.Sleep(interval)
	}
}

func producerOptions() []kgo.Opt {
	password := plain.Auth{User: *user, Pass: os.Getenv("PASSWORD")}
	return []kgo.Opt{kgo.SASL(password.AsMechanism()), kgo.DefaultProduceTopic(*topic)}
}

// consume prints each record that it gets.
func consume() {
	options := []kgo.Opt{kgo.SASL(oauth.Oauth(readToken)), kgo.ConsumerGroup(*group), kgo.ConsumeTopics(*topic)}
	if *readCommitted {
		options = append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	client := connect(options...)
	for {
		fetches := client.PollFetches(context.Background())
		fetches.EachError(func(_ string, partition int32, err error) { log.Printf("partition %d: %v", partition, err) })
		fetches.EachRecord(show)
	}
}

func readToken(context.Context) (oauth.Auth, error) {
	token, err := os.ReadFile(*tokenFile)
	return oauth.Auth{Token: string(token)}, err
}

func connect(options ...kgo.Opt) *kgo.Client {
	pem, err := os.ReadFile(*caFile)
	must(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	client, err := kgo.NewClient(append(options,
		kgo.SeedBrokers(*address),
		kgo.DialTLSConfig(&tls.Config{RootCAs: roots}),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil)),
	)...)
	must(err)
	return client
}

func show(record *kgo.Record) {
	fmt.Printf(`{"partition": %d, "offset": %d, "number": %s}`+"\n", record.Partition, record.Offset, record.Value)
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
