// kafka-go, in the role `consume` of tests/chaos/parts/disruptions/applications.py.
package main

import (
	"context"
	"log"

	"thalweg/clients/record/steady"

	"github.com/segmentio/kafka-go"
)

func main() {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: steady.Brokers(), GroupID: steady.Group(), Topic: steady.Topic(), ErrorLogger: log.Default(),
	})
	for {
		if message, err := reader.ReadMessage(context.Background()); err != nil {
			log.Print(err)
		} else {
			steady.Handle(message.Value)
		}
	}
}
