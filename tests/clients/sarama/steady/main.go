// sarama, in the role `consume` of tests/chaos/parts/disruptions/applications.py.
package main

import (
	"context"
	"log"
	"time"

	"thalweg/clients/record/steady"

	"github.com/IBM/sarama"
)

func main() {
	sarama.Logger = log.Default()
	config := sarama.NewConfig()
	config.Consumer.Group.InstanceId = steady.Setting("group.instance.id")
	group, err := sarama.NewConsumerGroup(steady.Brokers(), steady.Group(), config)
	if err != nil {
		log.Fatal(err)
	}
	// Consume returns at each rebalance, and when it cannot reach the cluster.
	for {
		if err := group.Consume(context.Background(), []string{steady.Topic()}, handler{}); err != nil {
			log.Print(err)
			time.Sleep(time.Second)
		}
	}
}

type handler struct{}

func (handler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (handler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (handler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for {
		select {
		case message, open := <-claim.Messages():
			if !open {
				return nil
			}
			steady.Handle(message.Value)
			session.MarkMessage(message, "")
		case <-session.Context().Done():
			return nil
		}
	}
}
