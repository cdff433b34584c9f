// Publishers with random keys and a consumer group. ../group_client.py describes the commands and the records.

package main

import (
	"bufio"
	"bytes"
	"context"
	cryptorand "crypto/rand"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	headerBytes  = 20
	noiseOffsets = 1 << 16
	// Stands for the next number of each key after a rewind.
	anyNumber = math.MaxUint32
	pause     = 500 * time.Microsecond
	// Under overload, only this limit holds a publisher back.
	maxBufferedRecords = 32768
)

type histogram [1000]atomic.Int64

func (h *histogram) add(delay time.Duration) {
	h[min(int(50*math.Log(float64(max(delay.Microseconds(), 1)))), len(h)-1)].Add(1)
}

func (h *histogram) counts() []int64 {
	counts := make([]int64, len(h))
	for i := range h {
		counts[i] = h[i].Load()
	}
	return counts
}

type schedule struct {
	rate  int64
	begin time.Duration
}

// session lasts from `open` to `close`.
type session struct {
	address, topic                               string
	shards, publishers, consumers, keys, payload int
	inFlight                                     int64

	began                    time.Time
	noise                    []byte
	members                  []*member
	schedule                 atomic.Pointer[schedule]
	sent, delivered, rewound atomic.Int64
	acks, delays             histogram
	isClosing                atomic.Bool
	publishing, consuming    sync.WaitGroup
	stopConsumers            context.CancelFunc
}

type member struct {
	shards atomic.Int64
	// The records of each shard that it has to go back, or 0.
	rewind atomic.Int64
}

func obeyCommands(ctx context.Context) {
	var s *session
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		command, arguments, _ := strings.Cut(lines.Text(), " ")
		scan := func(into ...any) {
			_, err := fmt.Sscan(arguments, into...)
			must(err)
		}
		var number int64
		switch command {
		case "open":
			s = &session{began: time.Now()}
			scan(&s.address, &s.topic, &s.shards, &s.publishers, &s.consumers, &s.keys, &s.payload, &s.inFlight)
			s.open(ctx)
		case "rate":
			scan(&number)
			s.schedule.Store(&schedule{number, s.now()})
		case "rewind":
			scan(&number)
			s.rewind(number)
		case "close":
			s.close()
		case "count":
		default:
			must(fmt.Errorf("there is no command %q", command))
		}
		must(json.NewEncoder(os.Stdout).Encode(map[string]any{
			"seconds": s.now().Seconds(), "sent": s.sent.Load(), "delivered": s.delivered.Load(), "lag": s.lag(),
			"acks": s.acks.counts(), "delays": s.delays.counts(),
		}))
	}
}

func (s *session) now() time.Duration { return time.Since(s.began) }

func (s *session) lag() int64 { return s.sent.Load() + s.rewound.Load() - s.delivered.Load() }

func (s *session) filler(key, number uint32) []byte {
	return s.noise[(key+number)%noiseOffsets:][:s.payload-headerBytes]
}

func (s *session) open(ctx context.Context) {
	s.noise = make([]byte, noiseOffsets+s.payload)
	cryptorand.Read(s.noise)
	s.schedule.Store(&schedule{})
	ends := listOffsets(ctx, s.address, s.topic, s.shards, latest)
	ctx, s.stopConsumers = context.WithCancel(ctx)
	for range s.consumers {
		m := &member{}
		s.members = append(s.members, m)
		s.consuming.Go(func() { s.consume(ctx, m, s.join(m, ends)) })
	}
	for publisher := range uint32(s.publishers) {
		s.publishing.Go(func() { s.publish(ctx, publisher) })
	}
	await("the group has not formed", s.isBalanced)
}

func (s *session) isBalanced() bool {
	var sum int64
	for _, m := range s.members {
		shards := m.shards.Load()
		if shards == 0 {
			return false
		}
		sum += shards
	}
	return sum == int64(s.shards)
}

func (s *session) rewind(records int64) {
	for _, m := range s.members {
		m.rewind.Store(records)
	}
	for _, m := range s.members {
		await("a consumer gets no records", func() bool { return m.rewind.Load() == 0 })
	}
}

func (s *session) close() {
	s.isClosing.Store(true)
	s.publishing.Wait()
	await("records are lost or doubled", func() bool { return s.lag() == 0 })
	s.stopConsumers()
	s.consuming.Wait()
}

func (s *session) publish(ctx context.Context, publisher uint32) {
	client := newClusterClient(s.address, kgo.DefaultProduceTopic(s.topic), kgo.ProducerLinger(time.Millisecond),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedRecords(int(min(s.inFlight, maxBufferedRecords))))
	defer client.Close()
	values := sync.Pool{New: func() any { return new(make([]byte, s.payload)) }}
	numbers := make([]uint32, s.keys)
	var current *schedule
	var slot int64
	for !s.isClosing.Load() {
		if latest := s.schedule.Load(); latest != current {
			current, slot = latest, int64(publisher)
		}
		now := s.now()
		due := now
		if current.rate > 0 {
			due = current.begin + time.Duration(slot*int64(time.Second)/current.rate)
		}
		if due > now || current.rate == 0 || (current.rate < 0 && s.lag() >= s.inFlight) {
			time.Sleep(pause)
			continue
		}
		key, pooled := rand.Uint32N(uint32(s.keys)), values.Get().(*[]byte)
		value := *pooled
		binary.BigEndian.PutUint64(value, uint64(due))
		binary.BigEndian.PutUint32(value[8:], publisher)
		binary.BigEndian.PutUint32(value[12:], key)
		binary.BigEndian.PutUint32(value[16:], numbers[key])
		copy(value[headerBytes:], s.filler(key, numbers[key]))
		numbers[key]++
		slot += int64(s.publishers)
		s.sent.Add(1)
		record := &kgo.Record{Key: binary.BigEndian.AppendUint64(nil, uint64(key)), Value: value}
		client.Produce(ctx, record, func(_ *kgo.Record, err error) {
			must(err)
			s.acks.add(s.now() - due)
			values.Put(pooled)
		})
	}
	must(client.Flush(ctx))
}

func (s *session) join(m *member, ends map[int32]int64) *kgo.Client {
	type offsets = map[string]map[int32]kgo.Offset
	return newClusterClient(s.address,
		kgo.ConsumerGroup(fmt.Sprint("measured-", s.began.UnixNano())),
		kgo.ConsumeTopics(s.topic),
		kgo.Balancers(kgo.RangeBalancer()),
		kgo.HeartbeatInterval(500*time.Millisecond),
		kgo.FetchMaxWait(500*time.Millisecond),
		kgo.WithPools(&recordPool{}),
		kgo.OnPartitionsRevoked(func(context.Context, *kgo.Client, map[string][]int32) { m.shards.Store(0) }),
		// The client's own search for the end could come after the first records.
		kgo.AdjustFetchOffsetsFn(func(_ context.Context, assigned offsets) (offsets, error) {
			for shard := range assigned[s.topic] {
				assigned[s.topic][shard] = kgo.NewOffset().At(ends[shard])
			}
			m.shards.Store(int64(len(assigned[s.topic])))
			return assigned, nil
		}),
	)
}

func (s *session) consume(ctx context.Context, m *member, client *kgo.Client) {
	defer client.Close()
	next := make([]uint32, s.publishers*s.keys)
	positions, read := make([]int64, s.shards), make([]int64, s.shards)
	for {
		fetches := client.PollFetches(ctx)
		if ctx.Err() != nil {
			return
		}
		must(fetches.Err())
		now, count := s.now(), fetches.NumRecords()
		fetches.EachRecord(func(record *kgo.Record) {
			must(s.verify(record, next))
			s.delays.add(now - time.Duration(binary.BigEndian.Uint64(record.Value)))
			positions[record.Partition] = record.Offset + 1
			read[record.Partition]++
			record.Recycle()
		})
		s.delivered.Add(int64(count))
		if records := m.rewind.Load(); records > 0 {
			earlier := map[int32]kgo.EpochOffset{}
			for shard := range int32(s.shards) {
				if back := min(records, read[shard]); back > 0 {
					positions[shard] -= back
					read[shard] -= back
					earlier[shard] = kgo.EpochOffset{Epoch: -1, Offset: positions[shard]}
					s.rewound.Add(back)
				}
			}
			client.SetOffsets(map[string]map[int32]kgo.EpochOffset{s.topic: earlier})
			for i := range next {
				next[i] = anyNumber
			}
			m.rewind.Store(0)
		}
	}
}

// verify advances `next`, which has a number for each publisher and key.
func (s *session) verify(record *kgo.Record, next []uint32) error {
	fault := func(what string) error {
		return fmt.Errorf("offset %d of shard %d: %s", record.Offset, record.Partition, what)
	}
	if len(record.Value) != s.payload || len(record.Key) != 8 {
		return fault("the record has another size")
	}
	field := func(at int) uint32 { return binary.BigEndian.Uint32(record.Value[at:]) }
	publisher, key, number := field(8), field(12), field(16)
	index := int(publisher)*s.keys + int(key)
	isIntact := binary.BigEndian.Uint64(record.Key) == uint64(key) && bytes.Equal(record.Value[headerBytes:], s.filler(key, number))
	if !isIntact || index >= len(next) {
		return fault("the record is changed")
	}
	if next[index] != number && next[index] != anyNumber {
		return fault("a record of its key is lost, doubled or reordered")
	}
	next[index] = number + 1
	return nil
}

func await(failure string, isDone func() bool) {
	for deadline := time.Now().Add(2 * drainTimeout); !isDone(); time.Sleep(retryInterval) {
		if time.Now().After(deadline) {
			must(fmt.Errorf("after %v, %s", 2*drainTimeout, failure))
		}
	}
}
