package kafkatools

import (
	"cmp"
	"math"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/internal/delivery"
	"github.com/streambus/streambus/admin/operations"
)

// This file maps the properties of Kafka's Java clients to franz-go. The ranges are those that franz-go accepts.

const (
	noClasses       = "Java classes can't be loaded"
	minTimeout      = 100 * time.Millisecond
	maxRequestBytes = 100 << 20
)

// simpleName removes the package from the name of a Java class.
func simpleName(class string) string { return class[strings.LastIndexByte(class, '.')+1:] }

// commonOptions reads the properties that all clients have, other than those of security.
func (s *settings) commonOptions() (opts []kgo.Opt) {
	s.choice("client.dns.lookup", "use_all_dns_ips")
	if d, ok := s.millis("request.timeout.ms", minTimeout, 15*time.Minute); ok {
		opts = append(opts, kgo.RequestTimeoutOverhead(d), kgo.ProduceRequestTimeout(d))
	}
	if n, ok := s.number("retries", 0, math.MaxInt32); ok {
		opts = append(opts, kgo.RequestRetries(int(n)), kgo.RecordRetries(int(n)))
	}
	if s.has("retry.backoff.ms") || s.has("retry.backoff.max.ms") {
		first, ok := s.millis("retry.backoff.ms", 0, time.Hour)
		if !ok {
			first = 100 * time.Millisecond
		}
		limit, ok := s.millis("retry.backoff.max.ms", 0, time.Hour)
		if !ok {
			limit = time.Second
		}
		opts = append(opts, kgo.RetryBackoffFn(func(failures int) time.Duration { return min(limit, first<<min(max(failures-1, 0), 16)) }))
	}
	if d, ok := s.millis("metadata.max.age.ms", 10*time.Millisecond, time.Hour); ok {
		opts = append(opts, kgo.MetadataMaxAge(d), kgo.MetadataMinAge(min(d, 5*time.Second)))
	}
	if !strings.HasPrefix(s.values["connections.max.idle.ms"], "-") { // franz-go can't disable the timeout; finish reports that
		if d, ok := s.millis("connections.max.idle.ms", minTimeout, 15*time.Minute); ok {
			opts = append(opts, kgo.ConnIdleTimeout(d))
		}
	}
	if !s.flag("enable.metrics.push", true) {
		opts = append(opts, kgo.DisableClientMetrics())
	}
	return opts
}

// producerOptions reads the properties of a producer, and adds those to t that operations.SendOptions lacks.
func (s *settings) producerOptions(t *operations.Target, topic string) operations.SendOptions {
	o := operations.NewSendOptions(topic)
	s.reject("the console producer does not use transactions", "transactional.id")
	o.Compression = s.choice("compression.type", operations.Compressions...)
	o.Acks = s.choice("acks", "all", "-1", "0", "1")
	possible := o.Acks != "0" && o.Acks != "1" && s.text("retries", "") != "0"
	if o.Idempotence = s.flag("enable.idempotence", possible); o.Idempotence && !possible {
		s.invalid("enable.idempotence", "the idempotent producer needs acks=all and non-zero retries")
	}
	switch s.text("partitioner.class", "") {
	case "", "org.apache.kafka.clients.producer.internals.DefaultPartitioner":
	case "org.apache.kafka.clients.producer.RoundRobinPartitioner":
		o.Partitioner = "round-robin"
	default:
		s.invalid("partitioner.class", noClasses)
	}
	if s.flag("partitioner.ignore.keys", false) {
		s.invalid("partitioner.ignore.keys", "it is not supported; use partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner")
	}
	o.Linger = time.Second
	if d, ok := s.millis("linger.ms", 0, time.Minute); ok {
		o.Linger = d
	}
	if d, ok := s.millis("delivery.timeout.ms", time.Millisecond, maxTimeout); ok {
		o.Timeout = d
	}
	if d, ok := s.millis("max.block.ms", time.Millisecond, maxTimeout); ok {
		t.Timeout = d
	}
	if n, ok := s.number("max.request.size", 512, maxRequestBytes); ok {
		o.FlushBytes = int(o.BatchBytes) // allows large records without growing the batches of small ones
		o.BatchBytes = int32(n)
		o.MaxRecordBytes = int(n)
	}
	if n, ok := s.number("batch.size", 0, math.MaxInt32); ok {
		o.FlushBytes = max(1, int(n))
	}
	if n, ok := s.number("buffer.memory", 1, math.MaxInt); ok {
		t.Options = append(t.Options, kgo.MaxBufferedBytes(int(n)))
	}
	return o
}

// fetchOptions reads the properties of every consumer.
func (s *settings) fetchOptions() (opts []kgo.Opt) {
	s.fixed("allow.auto.create.topics", "false")
	for name, option := range map[string]func(int32) kgo.ConsumerOpt{
		"fetch.min.bytes": kgo.FetchMinBytes, "fetch.max.bytes": kgo.FetchMaxBytes, "max.partition.fetch.bytes": kgo.FetchMaxPartitionBytes,
	} {
		if n, ok := s.number(name, 0, maxRequestBytes); ok {
			if name != "fetch.min.bytes" {
				n = max(n, 1) // franz-go rejects 0. A broker returns one batch for both.
			}
			opts = append(opts, option(int32(n)))
		}
	}
	if d, ok := s.millis("fetch.max.wait.ms", 10*time.Millisecond, maxTimeout); ok {
		opts = append(opts, kgo.FetchMaxWait(d))
	}
	if !s.flag("check.crcs", true) {
		opts = append(opts, kgo.DisableFetchCRCValidation())
	}
	return append(opts, kgo.Rack(s.text("client.rack", "")))
}

var assignorClasses = map[string]func() kgo.GroupBalancer{
	"RangeAssignor": kgo.RangeBalancer, "RoundRobinAssignor": kgo.RoundRobinBalancer,
	"StickyAssignor": kgo.StickyBalancer, "CooperativeStickyAssignor": kgo.CooperativeStickyBalancer,
}

// groupOptions reads the properties of a group member.
func (s *settings) groupOptions() (opts []kgo.Opt) {
	for name, option := range map[string]func(time.Duration) kgo.GroupOpt{
		"session.timeout.ms": kgo.SessionTimeout, "heartbeat.interval.ms": kgo.HeartbeatInterval,
		"max.poll.interval.ms": kgo.RebalanceTimeout, "auto.commit.interval.ms": kgo.AutoCommitInterval,
	} {
		if d, ok := s.millis(name, minTimeout, maxTimeout); ok {
			opts = append(opts, option(d))
		}
	}
	if s.choice("group.protocol", "classic", "consumer") == "consumer" {
		s.reject("it cannot be set when group.protocol=CONSUMER", "partition.assignment.strategy", "session.timeout.ms", "heartbeat.interval.ms")
		balancer := kgo.CooperativeStickyBalancer() // franz-go requests "uniform" for it
		if s.choice("group.remote.assignor", "uniform", "range") == "range" {
			balancer = kgo.RangeBalancer()
		}
		return append(opts, kgo.ServerSideBalancer(), kgo.Balancers(balancer))
	}
	s.reject("it cannot be set when group.protocol=CLASSIC", "group.remote.assignor")
	var balancers []kgo.GroupBalancer
	for _, class := range splitList(cmp.Or(s.text("partition.assignment.strategy", ""), "RangeAssignor")) {
		if create := assignorClasses[strings.TrimPrefix(class, "org.apache.kafka.clients.consumer.")]; create != nil {
			balancers = append(balancers, create())
		} else {
			s.invalid("partition.assignment.strategy", noClasses)
		}
	}
	return append(opts, delivery.Balancers(balancers...))
}
