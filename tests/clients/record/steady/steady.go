// Package steady is what the Go programs of tests/chaos/parts/disruptions/applications.py share: arguments and events.
package steady

import (
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"
)

var began = time.Now()

// Brokers are the addresses to start from.
func Brokers() []string { return strings.Split(os.Args[1], ",") }

// Topic is the one topic of this program.
func Topic() string { return os.Args[2] }

// Group is the setting `group.id`, or else the topic.
func Group() string {
	if id := Setting("group.id"); id != "" {
		return id
	}
	return Topic()
}

// Setting is the value of the argument KEY=VALUE, or empty.
func Setting(key string) string {
	for _, argument := range os.Args[4:] {
		if value, found := strings.CutPrefix(argument, key+"="); found {
			return value
		}
	}
	return ""
}

// Handle reports a consumed record, after waiting while the file $BUSY_FILE exists.
func Handle(value []byte) {
	for isBusy() {
		time.Sleep(100 * time.Millisecond)
	}
	number, err := strconv.Atoi(string(value))
	if err != nil {
		log.Fatal(err)
	}
	Report("consumed", number)
}

func isBusy() bool {
	_, err := os.Stat(os.Getenv("BUSY_FILE"))
	return err == nil
}

// Report prints an event. Go's monotonic clock starts with the process, so the wall clock supplies an origin that a successor shares.
func Report(event string, number int) {
	fmt.Println(event, number, began.UnixNano()+time.Since(began).Nanoseconds())
}
