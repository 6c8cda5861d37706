package main

import (
	"crypto/tls"
	"crypto/x509"
	"flag"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The ways in which a log pipeline differs from the stock load.
var (
	stockProducerCount = flag.Int("stock-producers", 4, "stock: producers, each a client of its own")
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
