package compat

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestSmokeRoundTrip(t *testing.T) {
	t.Parallel()
	roundTrips(t, []roundTripClient{
		{goWriter, goReader, 3},
		{writer{name: "sarama", write: saramaWrite}, reader{"sarama", saramaRead}, 3},
	})
}

type roundTripClient struct {
	writer     writer
	reader     reader
	partitions int
}

// roundTrips has each client write the real input and read it back. A client that is not installed skips only its own subtest.
func roundTrips(t *testing.T, clients []roundTripClient) {
	input := realInput(t)
	b := startBroker(t)
	for _, client := range clients {
		t.Run(client.writer.name, func(t *testing.T) {
			for _, tool := range client.writer.needs {
				needTool(t, tool)
			}
			topic := "smoke-" + client.writer.name
			createTopic(t, b, topic, client.partitions)
			client.writer.write(t, b, topic, input)
			check := newChecker(input, client.partitions)
			client.reader.read(t, b, topic, endOffsets(t, b, topic, client.partitions), check.add)
			check.done(t, client.reader.name)
		})
	}
	b.verify()
}

// The session timeout is far beyond every deadline of this test, so leaderships can move only because the controller has
// noticed the dead process, or because the stopping node has handed them over.
func TestSmokeFailover(t *testing.T) {
	notKafka(t)
	t.Parallel()
	const topic = "failover"
	c := startThree(t, "--set", "broker.session.timeout.ms=600000", "--set", "replica.lag.time.max.ms=600000")
	load := newCrashLoad(t, c, realInput(t), topic, 6, kgo.StopProducerOnDataLossDetected())
	load.pause = time.Millisecond
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() { load.run(ctx) })
	for _, end := range []func(*broker){(*broker).kill9, (*broker).stop} {
		load.waitProgress(300)
		leaders, _ := c.healthy(topic)
		victim := leaders[0]
		end(c.node(victim))
		c.awaitLeadersOtherThan(victim, topic)
		load.waitProgress(300)
		c.node(victim).start()
	}
	c.healthy(topic)
	cancel()
	running.Wait()
	load.check(true)
}

func saramaWrite(t *testing.T, b *broker, topic string, c *corpus) {
	config := sarama.NewConfig()
	config.Net.MaxOpenRequests = 1 // keeps the order
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	producer, err := sarama.NewSyncProducer([]string{b.addr}, config)
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	var messages []*sarama.ProducerMessage
	for n, line := range c.lines {
		messages = append(messages, &sarama.ProducerMessage{Topic: topic, Key: sarama.StringEncoder(c.names[n]), Value: sarama.ByteEncoder(line)})
	}
	if err := producer.SendMessages(messages); err != nil {
		t.Fatal(err)
	}
}

func saramaRead(t *testing.T, b *broker, topic string, ends []int64, add func(int, []byte)) {
	consumer, err := sarama.NewConsumer([]string{b.addr}, sarama.NewConfig())
	if err != nil {
		t.Fatal(err)
	}
	defer consumer.Close()
	for p, end := range ends {
		partition, err := consumer.ConsumePartition(topic, int32(p), sarama.OffsetOldest)
		if err != nil {
			t.Fatal(err)
		}
		defer partition.Close()
		for offset := range end {
			select {
			case m := <-partition.Messages():
				add(p, m.Value)
			case <-time.After(waitTimeout):
				t.Fatalf("sarama: no record at offset %d of %s-%d", offset, topic, p)
			}
		}
	}
}
