package main

import (
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"iter"
	"log"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	newPartitions = flag.Int("partitions", 1, "create: partitions of the topic")
	recordRate    = flag.Int("rate", 0, "stock: records a second of all producers; 0 for no limit")
	lead          = flag.Duration("lead", time.Second, "stock: how long records flow before the measurement")
	windowCount   = flag.Int("windows", 1, "stock: measurements in a row, each of -duration")
	external      = flag.String("external", "", "stock: a program that produces in place of franz-go")
)

const backlogMax = 250_000

// Of franz-go producers with a rate.
var (
	acknowledgements latencies
	batches          atomic.Int64
)

// create returns when every partition of the new topic has taken a record.
func create(ctx context.Context) {
	client := connect(kgo.UnknownTopicRetries(-1))
	defer client.Close()
	admin := kadm.NewClient(client)
	admin.SetTimeoutMillis(120_000)
	must(admin.CreateTopic(ctx, int32(*newPartitions), int16(*replicaCount), topicSettings, *topic))
	for partition := range int32(*newPartitions) {
		client.Produce(ctx, &kgo.Record{Partition: partition}, checkDelivery)
	}
	check(client.Flush(ctx))
}

func remove(ctx context.Context) {
	must(kadm.NewClient(connect()).DeleteTopic(ctx, *topic))
}

// stock runs producers and a consumer. It prints "begin", then a line for each window: the records consumed a second, their
// p50 and p99 latency in ms, and for franz-go producers with a rate the p99 until the acknowledgement and the batches a second.
// The line ends with the p99.9 latency and the fewest records that were consumed in one second.
// A key starts with the time at which its record was due, in Unix microseconds.
// Without a rate there is one window, which lasts until the consumer has every record.
func stock(ctx context.Context) {
	ends := endOffsets(ctx)
	var deliveries latencies
	var consumed atomic.Int64
	var flowing sync.WaitGroup
	flowing.Add(1)
	noteFlowing := sync.OnceFunc(flowing.Done)
	consumer := connect(kgo.ConsumePartitions(ends.Offsets().KOffsets()))
	go func() {
		for {
			fetches := consumer.PollFetches(ctx)
			check(fetches.Err())
			noteFlowing()
			deliveries.add(fetches.RecordsAll())
			consumed.Add(int64(fetches.NumRecords()))
		}
	}()
	start := startOwnProducers
	if *external != "" {
		start = startExternalProducers
	}
	pause, stop := start(ctx, stockValues())
	if *recordRate == 0 {
		stop = limitBacklog(ctx, func() int64 { return sum(ends) + consumed.Load() }, pause, stop)
	}
	stop = sync.OnceFunc(stop)
	defer stop()
	flowing.Wait()
	time.Sleep(*lead)
	deliveries.take()
	acknowledgements.take()
	batches.Store(0)
	began := time.Now()
	fmt.Println("begin")
	for range *windowCount {
		worstRate := lowestRate(&consumed)
		if *recordRate == 0 {
			stop()
			for produced := sum(endOffsets(ctx)) - sum(ends); consumed.Load() < produced; {
				time.Sleep(time.Millisecond)
			}
		}
		ended, window, acknowledged, batchCount := time.Now(), deliveries.take(), acknowledgements.take(), batches.Swap(0)
		if len(window) == 0 {
			log.Fatal("no record arrived during the measurement")
		}
		seconds := ended.Sub(began).Seconds()
		fmt.Printf("%.0f %.2f %.2f %.2f %.0f %.2f %.0f\n", float64(len(window))/seconds, percentileMs(window, 50), percentileMs(window, 99),
			percentileMs(acknowledged, 99), float64(batchCount)/seconds, percentileMs(window, 99.9), worstRate)
		began = ended
	}
}

// limitBacklog pauses the producers while the consumer is far behind, so that retention deletes no unread record.
// position is the sum of the consumer's offsets. The result replaces stop.
func limitBacklog(ctx context.Context, position func() int64, pause func(bool), stop func()) func() {
	admin := kadm.NewClient(connect())
	var isStopping atomic.Bool
	var limiter sync.WaitGroup
	limiter.Go(func() {
		for !isStopping.Load() {
			time.Sleep(200 * time.Millisecond)
			if end := sum(must(admin.ListEndOffsets(ctx, *topic))); end-position() > backlogMax {
				pause(true)
				for end-position() > backlogMax {
					time.Sleep(time.Millisecond)
				}
				pause(false)
			}
		}
	})
	return func() {
		isStopping.Store(true)
		limiter.Wait()
		stop()
	}
}

// lowestRate waits for one window, and returns the least growth of count in any of its seconds.
func lowestRate(count *atomic.Int64) float64 {
	lowest, began := math.Inf(1), time.Now()
	for passed := time.Duration(0); passed < *duration; {
		passed = min(passed+time.Second, *duration)
		since, before := time.Now(), count.Load()
		if wait := time.Until(began.Add(passed)); wait > 0 {
			time.Sleep(wait)
			lowest = min(lowest, float64(count.Load()-before)/time.Since(since).Seconds())
		}
	}
	return lowest
}

// latencies collects the times since records were due.
type latencies struct {
	lock  sync.Mutex
	times []time.Duration
}

func (l *latencies) add(records iter.Seq[*kgo.Record]) {
	now := time.Now().UnixMicro()
	l.lock.Lock()
	defer l.lock.Unlock()
	for record := range records {
		l.times = append(l.times, time.Duration(now-int64(binary.BigEndian.Uint64(record.Key)))*time.Microsecond)
	}
}

func (l *latencies) take() (taken []time.Duration) {
	l.lock.Lock()
	defer l.lock.Unlock()
	taken, l.times = l.times, nil
	return taken
}

func endOffsets(ctx context.Context) kadm.ListedOffsets {
	ends := must(kadm.NewClient(connect()).ListEndOffsets(ctx, *topic))
	check(ends.Error())
	return ends
}

func sum(offsets kadm.ListedOffsets) (total int64) {
	offsets.Each(func(listed kadm.ListedOffset) { total += listed.Offset })
	return total
}

func startOwnProducers(ctx context.Context, values [][]byte) (pause func(bool), stop func()) {
	var isPaused, isStopping atomic.Bool
	var producers sync.WaitGroup
	options := producerOptions()
	delivered := checkDelivery
	if *recordRate > 0 {
		options = append(options, kgo.WithHooks(onBatch(func() { batches.Add(1) })))
		delivered = func(record *kgo.Record, err error) {
			check(err)
			acknowledgements.add(slices.Values([]*kgo.Record{record}))
		}
	}
	clients := make([]*kgo.Client, *stockProducerCount)
	for number := range clients {
		clients[number] = must(kgo.NewClient(options...))
	}
	var offset time.Duration
	if *isSpread && *recordRate > 0 {
		sendFirstRecords(ctx, clients, values[0])
		offset = time.Second / time.Duration(*recordRate)
	}
	began := time.Now()
	for number, client := range clients {
		producers.Go(func() {
			for due, index := began.Add(time.Duration(number)*offset), number; !isStopping.Load(); index += len(clients) {
				for isPaused.Load() {
					time.Sleep(time.Millisecond)
				}
				if *recordRate == 0 {
					due = time.Now()
				} else {
					due = due.Add(time.Duration(len(clients)) * time.Second / time.Duration(*recordRate))
					time.Sleep(time.Until(due))
				}
				client.Produce(ctx, recordDueAt(due, values[index%len(values)]), delivered)
			}
			check(client.Flush(ctx))
		})
	}
	return isPaused.Store, func() {
		isStopping.Store(true)
		producers.Wait()
	}
}

// sendFirstRecords returns when each client has its connections and its producer id.
func sendFirstRecords(ctx context.Context, clients []*kgo.Client, value []byte) {
	var sending sync.WaitGroup
	for _, client := range clients {
		sending.Go(func() { check(client.ProduceSync(ctx, recordDueAt(time.Now(), value)).FirstErr()) })
	}
	sending.Wait()
}

func recordDueAt(due time.Time, value []byte) *kgo.Record {
	key := make([]byte, 16)
	binary.BigEndian.PutUint64(key, uint64(due.UnixMicro()))
	binary.BigEndian.PutUint64(key[8:], rand.Uint64())
	return kgo.KeySliceRecord(key, value)
}

// The program gets the broker, the topic, the rate and a file of values, and produces until its standard input ends.
func startExternalProducers(ctx context.Context, values [][]byte) (pause func(bool), stop func()) {
	command := exec.CommandContext(ctx, *external, *broker, *topic, strconv.Itoa(*recordRate), "/dev/fd/3")
	command.ExtraFiles = []*os.File{valuesFile(values)}
	command.Stderr = os.Stderr
	input := must(command.StdinPipe())
	check(command.Start())
	var exit sync.WaitGroup
	exit.Go(func() { check(command.Wait()) })
	signals := map[bool]os.Signal{true: syscall.SIGSTOP, false: syscall.SIGCONT}
	return func(isPaused bool) { check(command.Process.Signal(signals[isPaused])) }, func() {
		check(input.Close())
		exit.Wait()
	}
}
