// Package wire carries health requests in a tagged field of DescribeCluster, so that they need no other port, credentials or API key.
// Brokers that do not know the tag ignore it, which Decode reports as ErrUnsupported. The CLI, doctor and other nodes send these requests,
// and broker/health.go serves them. The package does no I/O.
package wire

import (
	"encoding/json"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/health"
	"github.com/streambus/streambus/kafkaproto"
)

// Tag is the tagged field that holds a health.Request, and its response, as JSON. kafkaproto lists the other private tags.
const Tag = 10060

// ErrUnsupported means that the broker ignored the request.
var ErrUnsupported = errors.New("the broker reports no health status: it is Apache Kafka or an older release")

// Encode returns the Kafka request that carries r.
func Encode(r health.Request) *kmsg.DescribeClusterRequest {
	body, _ := json.Marshal(r) // strings and numbers always encode
	req := kmsg.NewPtrDescribeClusterRequest()
	req.UnknownTags.Set(Tag, body)
	return req
}

// Decode reads a response into result.
func Decode(resp *kmsg.DescribeClusterResponse, result any) error {
	if resp.ErrorCode != 0 {
		err := kafkaproto.ErrorForCode(resp.ErrorCode)
		if resp.ErrorMessage != nil {
			return err.With("%s", *resp.ErrorMessage)
		}
		return err
	}
	body, ok := kafkaproto.Tagged(&resp.UnknownTags, Tag)
	if !ok {
		return ErrUnsupported
	}
	return json.Unmarshal(body, result)
}
