package main

import (
	"thalweg/clients/record"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

func secure(c *sarama.Config) {
	c.Net.TLS.Config = record.TLS()
	c.Net.TLS.Enable = c.Net.TLS.Config != nil
	c.Net.SASL.Enable = record.User != ""
	c.Net.SASL.User, c.Net.SASL.Password = record.User, record.Password
	c.Net.SASL.Mechanism = sarama.SASLTypeSCRAMSHA256
	c.Net.SASL.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &login{} }
}

// sarama leaves SCRAM to the application.
type login struct{ *scram.ClientConversation }

func (l *login) Begin(user, password, identity string) error {
	l.ClientConversation = record.Must(scram.SHA256.NewClient(user, password, identity)).NewConversation()
	return nil
}
