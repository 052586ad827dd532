package standby

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/broker/internal/librdkafka"
	"github.com/streambus/streambus/kafkaproto"
)

// Client is the set of workarounds that a client library needs. The zero value needs none.
type Client struct {
	// relayWrites is set if the client cannot safely retry a rejected Produce or OffsetCommit.
	relayWrites bool
	// PollsMetadata is set if the client finds the active cluster on its own, and a rejection would end its stream. Its
	// heartbeats are relayed, and its fetches are served from the mirrors.
	PollsMetadata bool
	// ignoresCoordinatorAddress is set if the client uses only the broker ID of a FindCoordinator response.
	ignoresCoordinatorAddress bool
	// keepsCoordinator is set if the client accepts a coordinator's new address only with a different ID, or after an
	// error.
	keepsCoordinator bool
	// closeAfter, if set, closes the connection this long after the first rejection.
	closeAfter time.Duration
	// grace, if set, replaces defaultGrace.
	grace time.Duration
}

// defaultGrace is how long after the first rejection another one closes the connection. Most clients move sooner, and kafkajs fails a
// commit whose connection closes.
const defaultGrace = 250 * time.Millisecond

const (
	platformatic = "platformatic-kafka"
	rdkafka      = "librdkafka"
	kafkajs      = "kafkajs"
	unnamed      = ""
)

// workarounds is keyed by the software name in ApiVersions.
var workarounds = map[string]Client{
	// Reads a broker's address only when it connects. It needs time to refresh metadata on its open connections, and retries after 100 ms.
	"apache-kafka-java": {closeAfter: 60 * time.Millisecond},
	// Never closes a connection, and has refreshed metadata by its second rejection.
	"kafka-python": {grace: 60 * time.Millisecond},
	"kgo":          {ignoresCoordinatorAddress: true},
	rdkafka:        {keepsCoordinator: true},
	// Refreshes metadata every five seconds. It retries a rejected fetch at one broker, even if the partitions are now on several.
	platformatic: {relayWrites: true, PollsMetadata: true},
	// Sends all parts of a send again, as new records, if one broker rejects its part.
	kafkajs: {relayWrites: true, ignoresCoordinatorAddress: true},
	// Includes kafka-go and kafkajs, which resume from the committed offsets after a rejected heartbeat.
	unnamed: {relayWrites: true},
}

// Classify returns the workarounds for the sender of a request. software and version are empty if its connection has not named them.
func Classify(software, version string, req kmsg.Request) Client {
	switch {
	case librdkafka.Is(software, version):
		software = rdkafka
	case software != unnamed:
	case req.IsFlexible(): // platformatic names itself only on its first connection; other clients with flexible versions do so on all
		software = platformatic
	case kmsg.Key(req.Key()) == kmsg.FindCoordinator && req.GetVersion() == 2:
		software = kafkajs
	}
	return workarounds[software]
}

// IsNode reports whether a connection has named itself as that of another node (package interbroker). It does so before it authenticates, and
// also without a cluster secret. This grants nothing: its requests are authorized as usual, and mirrors reject its writes.
func IsNode(software, version string) bool { return software == "streambus" && version == "peer" }

// IsTool reports whether a standby that redirects its clients makes an exception for one: the command line, or a link. This grants nothing
// either. A forwarding standby makes no exception.
func IsTool(clientID string) bool {
	return clientID == kafkaproto.CommandLineClient || clientID == kafkaproto.LinkClient
}

// unknownBrokerOffset turns a broker id into one that the client does not know.
const unknownBrokerOffset = 1_000_000

// CoordinatorID returns the ID under which to report a coordinator of the active cluster. A client that ignores the
// address would return to the standby. An unknown ID makes it refresh its metadata and then query the active cluster.
func (c Client) CoordinatorID(id int32) int32 {
	if c.ignoresCoordinatorAddress {
		return id + unknownBrokerOffset
	}
	return id
}
