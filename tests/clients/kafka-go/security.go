package main

import (
	"thalweg/clients/record"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl/scram"
)

// Readers use the default dialer; writers and admin clients use the default transport.
func init() {
	dialer, transport := kafka.DefaultDialer, kafka.DefaultTransport.(*kafka.Transport)
	dialer.TLS, transport.TLS = record.TLS(), record.TLS()
	if record.User != "" {
		mechanism := record.Must(scram.Mechanism(scram.SHA256, record.User, record.Password))
		dialer.SASLMechanism, transport.SASL = mechanism, mechanism
	}
}
