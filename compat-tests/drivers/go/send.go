package main

import (
	"context"
	"fmt"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

// sender sends records with a producer that has the library's default settings, and waits for the result.
type sender func(ctx context.Context, topic string, records []record) error

// defaultSender is created by the first send request, and lives as long as the driver.
var defaultSender sender

func doSend(ctx context.Context, lib library, req *request) error {
	if defaultSender == nil {
		s, err := newSender(lib, req.AcksOne)
		if err != nil {
			return err
		}
		defaultSender = s
	}
	return defaultSender(ctx, req.Topic, req.Records)
}

func newSender(lib library, acksOne bool) (sender, error) {
	if f, ok := lib.(*franz); ok {
		return f.newSender(acksOne)
	}
	if acksOne {
		return nil, fmt.Errorf("acks_one: %w", errUnsupported)
	}
	switch lib := lib.(type) {
	case *shopify:
		return lib.newSender()
	case *segmentio:
		return lib.newSender(), nil
	default: // kcat, which starts a process for each record
		return func(ctx context.Context, topic string, records []record) error {
			_, err := lib.produce(ctx, producing{topic: topic, codec: "none"}, records)
			return err
		}, nil
	}
}

func (f *franz) newSender(acksOne bool) (sender, error) {
	opts := append([]kgo.Opt{kgo.SeedBrokers(f.bootstrap...)}, f.access...)
	if acksOne {
		opts = append(opts, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	}
	client, err := kgo.NewClient(opts...)
	return func(ctx context.Context, topic string, records []record) error {
		_, err := produceFranz(ctx, client, topic, records)
		return err
	}, err
}

func (s *shopify) newSender() (sender, error) {
	c := sarama.NewConfig()
	c.Producer.Return.Successes = true // which a SyncProducer requires
	if s.access != nil {
		s.access(c)
	}
	producer, err := sarama.NewSyncProducer(s.bootstrap, c)
	return func(_ context.Context, topic string, records []record) error {
		_, err := produceSarama(producer, topic, records)
		return err
	}, err
}

// newSender sets acks=all, because the default of acks=0 acknowledges nothing.
func (s *segmentio) newSender() sender {
	w := &kafka.Writer{Addr: kafka.TCP(s.bootstrap...), RequiredAcks: kafka.RequireAll}
	return func(ctx context.Context, topic string, records []record) error {
		var messages []kafka.Message
		for _, r := range records {
			messages = append(messages, kafka.Message{Topic: topic, Key: r.Key, Value: r.Value})
		}
		return w.WriteMessages(ctx, messages...)
	}
}
