package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The ways in which a log pipeline differs from the stock load.
var (
	stockProducerCount = flag.Int("stock-producers", 4, "stock: producers, each a client of its own")
	sendsLogLines      = flag.Bool("log-lines", false, "stock: values are JSON log lines, not 1 KiB of random bytes")
	codecName          = flag.String("codec", "none", "stock: none, gzip, snappy, lz4 or zstd")
	linger             = flag.Duration("linger", 5*time.Millisecond, "stock: how long a batch waits for more records")
	isSticky           = flag.Bool("sticky", false, "stock: choose partitions as for records without a key")
	isSpread           = flag.Bool("spread", false, "stock, with -rate: all producers connect first, and then send at different times")
	caFile             = flag.String("ca", "", "connect with TLS, and trust the certificate in this PEM file")
)

func producerOptions() []kgo.Opt {
	codec, found := map[string]kgo.CompressionCodec{
		"none":   kgo.NoCompression(),
		"gzip":   kgo.GzipCompression(),
		"snappy": kgo.SnappyCompression(),
		"lz4":    kgo.Lz4Compression(),
		"zstd":   kgo.ZstdCompression(),
	}[*codecName]
	if !found {
		log.Fatalf("-codec is none, gzip, snappy, lz4 or zstd, not %q", *codecName)
	}
	options := append(tlsOptions(), kgo.SeedBrokers(*broker), kgo.DefaultProduceTopic(*topic),
		kgo.ProducerLinger(*linger), kgo.ProducerBatchCompression(codec))
	if *isSticky {
		// The default partitioner, except that it ignores keys: they carry the time at which a record was due.
		options = append(options, kgo.RecordPartitioner(kgo.UniformBytesPartitioner(64<<10, true, false, nil)))
	}
	return options
}

func tlsOptions() []kgo.Opt {
	if *caFile == "" {
		return nil
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	if !config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(*caFile))) {
		log.Fatalf("%s has no certificate", *caFile)
	}
	return []kgo.Opt{kgo.DialTLSConfig(config)}
}

// logLines returns the same lines in every run, each of about 300 bytes. There are so many that a batch seldom has one twice.
func logLines() [][]byte {
	random := rand.New(rand.NewPCG(1, 1))
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	lines := make([][]byte, 1<<14)
	for index := range lines {
		lines[index] = must(json.Marshal(struct {
			Timestamp time.Time `json:"timestamp"`
			Severity  string    `json:"severity"`
			Namespace string    `json:"namespace"`
			Pod       string    `json:"pod"`
			Logger    string    `json:"logger"`
			Trace     string    `json:"trace_id"`
			Account   int       `json:"account_id"`
			Micros    int       `json:"duration_us"`
			Text      string    `json:"text"`
		}{
			time.UnixMicro(1_800_000_000_000_000 + random.Int64N(10_000_000)).UTC(),
			pick("INFO", "INFO", "INFO", "DEBUG", "WARN"),
			"billing-production",
			fmt.Sprintf("invoices-6c9f7d54b8-%02d", random.IntN(32)),
			"com.example.billing." + pick("InvoiceService", "PaymentGateway", "LedgerWriter"),
			fmt.Sprintf("%016x", random.Uint64()),
			random.IntN(100_000),
			random.IntN(250_000),
			pick("stored the invoice and queued its notification", "the payment provider accepted the charge",
				"read the account's balance from a replica"),
		}))
	}
	return lines
}
