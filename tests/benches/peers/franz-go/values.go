package main

import (
	"bufio"
	"encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"time"
)

var sendsLogLines = flag.Bool("log-lines", false, "stock: values are JSON log lines, not 1 KiB of random bytes")

const (
	stockValueBytes = 1024
	// Far more than the window of any codec, so that none sees a value twice.
	allValuesBytes = 64 << 20
)

// stockValues returns the same values in every run. Of n producers, each sends every nth value, and then begins again.
func stockValues() (values [][]byte) {
	source := rand.NewChaCha8([32]byte{})
	random := rand.New(source)
	for total := 0; total < allValuesBytes; total += len(values[len(values)-1]) {
		if *sendsLogLines {
			values = append(values, logLine(random))
		} else {
			values = append(values, make([]byte, stockValueBytes))
			must(source.Read(values[len(values)-1]))
		}
	}
	return values
}

// logLine returns a JSON object of about 300 bytes.
func logLine(random *rand.Rand) []byte {
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	return fmt.Appendf(nil,
		`{"timestamp":"%s","severity":"%s","namespace":"billing-production","pod":"invoices-6c9f7d54b8-%02d",`+
			`"logger":"com.example.billing.%s","trace_id":"%016x","account_id":%d,"duration_us":%d,"text":"%s"}`,
		time.UnixMicro(1_800_000_000_000_000+random.Int64N(10_000_000)).UTC().Format(time.RFC3339Nano),
		pick("INFO", "INFO", "INFO", "DEBUG", "WARN"),
		random.IntN(32),
		pick("InvoiceService", "PaymentGateway", "LedgerWriter"),
		random.Uint64(),
		random.IntN(100_000),
		random.IntN(250_000),
		pick("stored the invoice and queued its notification", "the payment provider accepted the charge",
			"read the account's balance from a replica"),
	)
}

// valuesFile returns a deleted file with the values, each behind its length in two big-endian bytes.
func valuesFile(values [][]byte) *os.File {
	file := must(os.CreateTemp("/dev/shm", "values"))
	check(os.Remove(file.Name()))
	writer := bufio.NewWriter(file)
	for _, value := range values {
		check(binary.Write(writer, binary.BigEndian, uint16(len(value))))
		must(writer.Write(value))
	}
	check(writer.Flush())
	return file
}
