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
	// ReadMessage would commit before the handler runs, and drop the record if that fails.
	for {
		message, err := reader.FetchMessage(context.Background())
		if err == nil {
			steady.Handle(message.Value)
			// A commit for each record of a backlog would be too slow to catch up.
			if message.Offset+1 >= message.HighWaterMark || message.Offset%20 == 0 {
				err = reader.CommitMessages(context.Background(), message)
			}
		}
		if err != nil {
			log.Print(err)
		}
	}
}
