package main

import "github.com/xdg-go/scram"

// scramClient is the SCRAM implementation that sarama leaves to its caller.
type scramClient struct {
	*scram.ClientConversation
}

func (c *scramClient) Begin(user, password, authorization string) error {
	client, err := scram.SHA512.NewClient(user, password, authorization)
	if err == nil {
		c.ClientConversation = client.NewConversation()
	}
	return err
}
