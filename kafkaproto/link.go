package kafkaproto

import "github.com/twmb/franz-go/pkg/kmsg"

// Private tagged fields of links, in a message as a whole.
const (
	TagLink    = 10030 // DescribeCluster: a request about links, and its answer, as JSON
	TagStandby = 10031 // Metadata responses, without a value: the cluster serves no clients now
)

// Client ids that a standby serves itself. It sends other clients to the cluster that it follows.
const (
	CommandLineClient = "streambus"
	LinkClient        = "streambus-link"
)

// Tagged returns a tagged field; not ok if it is missing.
func Tagged(tags *kmsg.Tags, wanted uint32) (field []byte, ok bool) {
	tags.Each(func(tag uint32, value []byte) {
		if tag == wanted {
			field, ok = value, true
		}
	})
	return field, ok
}
