package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"log"
	"runtime/debug"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	keyBytes   = 8
	batchBytes = 64 << 10
)

// fill writes the log to a new topic that is not yet compacted, and closes its last segment.
// It prints the size of the log in bytes.
func fill(ctx context.Context) {
	debug.SetGCPercent(1000)
	createTopic(ctx, 1)
	client := connect(kgo.ProducerBatchMaxBytes(batchBytes), kgo.MaxBufferedRecords(100_000))
	defer client.Close()
	write := func(from, to int64, began time.Time) {
		for offset := from; offset < to; offset++ {
			data := appendRecord(make([]byte, 0, keyBytes+*valueBytes+7), offset)
			// Rising timestamps fill the time index, which keeps the search for the sentinel cheap.
			timestamp := began.Add(time.Duration(offset-from) * 10 * time.Microsecond)
			client.Produce(ctx, &kgo.Record{Key: data[:keyBytes], Value: data[keyBytes:], Timestamp: timestamp}, checkDelivery)
		}
		check(client.Flush(ctx))
	}
	write(0, sentinelOffset(), time.Now().Add(-2*sentinelAgeMax))
	write(sentinelOffset(), *recordCount, time.Now())

	// The cleaner skips the active segment, so one more record starts a new one.
	admin := kadm.NewClient(client)
	setConfig(ctx, admin, "segment.ms", "1")
	time.Sleep(time.Second)
	write(*recordCount, *recordCount+1, time.Now())

	var size int64
	for _, directories := range must(admin.DescribeAllLogDirs(ctx, kadm.TopicsSet{*topic: {0: {}}})) {
		size += directories.Size()
	}
	fmt.Println(size)
}

// The sentinel is the last record that the cleaner can remove: the record after it has the same key.
func sentinelOffset() int64 {
	return *recordCount - 2
}

// All records before the sentinel are older than this, so a search by time finds the sentinel while it exists.
const sentinelAgeMax = time.Hour

// clean turns compaction on, and prints the seconds until the sentinel is gone.
func clean(ctx context.Context) {
	admin := kadm.NewClient(connect())
	defer admin.Close()
	hasSentinel := func() bool {
		offsets := must(admin.ListOffsetsAfterMilli(ctx, time.Now().Add(-sentinelAgeMax).UnixMilli(), *topic))
		check(offsets.Error())
		return offsets[*topic][0].Offset == sentinelOffset()
	}
	if !hasSentinel() {
		log.Fatal("the log is not as fill wrote it")
	}
	setConfig(ctx, admin, "cleanup.policy", "compact")
	began := time.Now()
	for hasSentinel() {
		time.Sleep(20 * time.Millisecond)
	}
	fmt.Println(time.Since(began).Seconds())
}

// verify checks that the log holds exactly the last record of each key, at its original offset.
func verify(ctx context.Context) {
	lastOffsets := make([]int64, *keyCount+1)
	for offset := range *recordCount + 1 {
		lastOffsets[keyAt(offset)] = offset
	}
	var expected []byte
	consume(ctx, *keyCount+1, func(record *kgo.Record) {
		if last := lastOffsets[keyAt(record.Offset)]; last != record.Offset {
			log.Fatalf("offset %d is still there, though offset %d has the same key", record.Offset, last)
		}
		expected = appendRecord(expected[:0], record.Offset)
		if !bytes.Equal(record.Key, expected[:keyBytes]) || !bytes.Equal(record.Value, expected[keyBytes:]) {
			log.Fatalf("offset %d has a wrong key or value", record.Offset)
		}
	})
}

// keyAt gives every key once, then random keys. The record in the active segment has a key of its own.
func keyAt(offset int64) int64 {
	switch {
	case offset < *keyCount:
		return offset
	case offset == *recordCount:
		return *keyCount
	default:
		return int64(mix(uint64(min(offset, sentinelOffset()))) % uint64(*keyCount))
	}
}

// appendRecord appends the key and the value for an offset to an empty buffer.
func appendRecord(buffer []byte, offset int64) []byte {
	buffer = binary.BigEndian.AppendUint64(buffer, mix(uint64(keyAt(offset))))
	for state := uint64(offset); len(buffer) < keyBytes+*valueBytes; state = mix(state) {
		buffer = binary.BigEndian.AppendUint64(buffer, state)
	}
	return buffer[:keyBytes+*valueBytes]
}

// mix is one step of SplitMix64, which maps distinct inputs to distinct outputs.
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

func setConfig(ctx context.Context, admin *kadm.Client, key, value string) {
	for _, response := range must(admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: key, Value: &value}}, *topic)) {
		check(response.Err)
	}
}
