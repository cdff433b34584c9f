// One run. Only deliveries inside the window count, and every record must arrive once, in order and unchanged.

package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	keyBytes = 16 // the run's id and the record's number
	// The default of Kafka's own producer.
	linger       = 5 * time.Millisecond
	drainTimeout = 30 * time.Second
	// For throughput, the producer reads the clock and is woken by acks once in so many records.
	stride = 64
)

// outcome is what happened inside the window.
type outcome struct {
	Seconds          float64 `json:"seconds"`
	DeliveredBytes   uint64  `json:"deliveredBytes"`
	BrokerCPUSeconds float64 `json:"brokerCpuSeconds"`
	ClientCPUSeconds float64 `json:"clientCpuSeconds"`
	JITSeconds       float64 `json:"jitSeconds"`
	AckP50           int64   `json:"ackP50Nanoseconds"`
	AckP99           int64   `json:"ackP99Nanoseconds"`
	// These are of the whole run, and only of one with a codec.
	SentBytes    uint64 `json:"sentBytes"`
	LogGrowth    int64  `json:"logGrowthBytes"`
	FetchedBytes int64  `json:"fetchedBytes"`
}

// run is what producer and consumer share.
type run struct {
	id         uint64
	values     [][]byte
	oneByOne   bool
	inFlight   uint64 // records
	begin, end time.Time
	acked      atomic.Uint64
	consumed   atomic.Uint64
	stop       atomic.Bool
	progress   chan struct{}
}

func newRun(o options) *run {
	return &run{
		id:       uint64(time.Now().UnixNano()),
		values:   newValues(o),
		oneByOne: o.mode == "latency",
		inFlight: uint64(o.inFlight / o.payload),
		progress: make(chan struct{}, 1),
	}
}

func measure(ctx context.Context, o options) outcome {
	r := newRun(o)
	var fetched readCounter
	producer, consumer := connect(ctx, o, r.oneByOne, &fetched)
	var logBefore int64
	if o.codec != "none" {
		logBefore = logBytes(ctx, producer, o)
	}
	r.begin = time.Now().Add(o.warmup)
	r.end = r.begin.Add(o.window)
	var sent uint64
	var acks []time.Duration
	var producing sync.WaitGroup
	go r.consume(ctx, consumer)
	producing.Go(func() { sent, acks = r.produce(ctx, producer) })

	result := r.observe(o)
	r.stop.Store(true)
	producing.Wait()
	r.drain(sent)
	must(checkInSync(ctx, producer, o))
	if o.codec != "none" {
		result.SentBytes = sent * uint64(o.payload)
		result.LogGrowth = logBytes(ctx, producer, o) - logBefore
		result.FetchedBytes = fetched.Load()
	}
	if len(acks) > 0 {
		slices.Sort(acks)
		result.AckP50, result.AckP99 = acks[len(acks)/2].Nanoseconds(), acks[len(acks)*99/100].Nanoseconds()
	}
	return result
}

// connect returns when a first record has passed both clients.
func connect(ctx context.Context, o options, oneByOne bool, fetched *readCounter) (producer, consumer *kgo.Client) {
	if oneByOne {
		producer = newProducer(o, 0)
	} else {
		producer = newProducer(o, linger)
	}
	first := &kgo.Record{Value: []byte("first")}
	must(producer.ProduceSync(ctx, first).FirstErr())
	consumer = newConsumer(o, first.Offset, fetched)
	for {
		fetches := consumer.PollRecords(ctx, 1)
		must(fetches.Err())
		if !fetches.Empty() {
			return producer, consumer
		}
	}
}

// observe reads the counters at both ends of the window.
func (r *run) observe(o options) outcome {
	time.Sleep(time.Until(r.begin))
	began, records := time.Now(), r.consumed.Load()
	brokers, jit := cpuSeconds(processStat, o.brokers), cpuSeconds(threadStat, o.jit)
	self := []int{os.Getpid()}
	client := cpuSeconds(processStat, self)
	time.Sleep(time.Until(r.end))
	return outcome{
		Seconds:          time.Since(began).Seconds(),
		DeliveredBytes:   (r.consumed.Load() - records) * uint64(o.payload),
		BrokerCPUSeconds: cpuSeconds(processStat, o.brokers) - brokers,
		ClientCPUSeconds: cpuSeconds(processStat, self) - client,
		JITSeconds:       cpuSeconds(threadStat, o.jit) - jit,
	}
}

// produce returns the number of its records and, if they went one by one, the times to the acks inside the window.
func (r *run) produce(ctx context.Context, producer *kgo.Client) (sent uint64, acks []time.Duration) {
	// Records are used again, so that the client allocates nothing for them.
	slots := 2 * r.inFlight
	records, keys := make([]kgo.Record, slots), make([][keyBytes]byte, slots)
	onAck := func(_ *kgo.Record, err error) {
		must(err)
		if r.acked.Add(1)%stride == 0 || r.oneByOne {
			r.wake()
		}
	}
	var now time.Time
	for ; !r.stop.Load(); sent++ {
		for sent-min(r.acked.Load(), r.consumed.Load()) >= r.inFlight {
			<-r.progress
		}
		if r.oneByOne || sent%stride == 0 {
			now = time.Now()
		}
		record, key := &records[sent%slots], &keys[sent%slots]
		*key = r.key(sent)
		*record = kgo.Record{Key: key[:], Value: r.value(sent), Timestamp: now}
		producer.Produce(ctx, record, onAck)
		for r.oneByOne && r.acked.Load() <= sent {
			<-r.progress
		}
		if r.oneByOne && now.After(r.begin) && now.Before(r.end) {
			acks = append(acks, time.Since(now))
		}
	}
	must(producer.Flush(ctx))
	return sent, acks
}

func (r *run) consume(ctx context.Context, consumer *kgo.Client) {
	var next uint64
	for {
		fetches := consumer.PollFetches(ctx)
		must(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) {
			if key := r.key(next); !bytes.Equal(record.Key, key[:]) || !bytes.Equal(record.Value, r.value(next)) {
				must(fmt.Errorf("record %d is lost, doubled, reordered or changed", next))
			}
			next++
			record.Recycle()
		})
		r.consumed.Store(next)
		r.wake()
	}
}

func (r *run) drain(sent uint64) {
	timeout := time.After(drainTimeout)
	for r.consumed.Load() != sent {
		select {
		case <-r.progress:
		case <-timeout:
			must(fmt.Errorf("%d of %d records arrived", r.consumed.Load(), sent))
		}
	}
}

func (r *run) wake() {
	select {
	case r.progress <- struct{}{}:
	default:
	}
}

func (r *run) key(number uint64) (key [keyBytes]byte) {
	binary.LittleEndian.PutUint64(key[:], r.id)
	binary.LittleEndian.PutUint64(key[8:], number)
	return key
}

func (r *run) value(number uint64) []byte { return r.values[number%uint64(len(r.values))] }

// recordPool lets the consumer use its records again.
type recordPool struct{ pool sync.Pool }

func (p *recordPool) GetRecords(n int) []kgo.Record {
	if records, ok := p.pool.Get().(*[]kgo.Record); ok && cap(*records) >= n {
		return (*records)[:0]
	}
	return make([]kgo.Record, 0, n)
}

func (p *recordPool) PutRecords(records []kgo.Record) { p.pool.Put(&records) }
