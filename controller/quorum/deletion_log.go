package quorum

import (
	"encoding/binary"
	"log/slog"
	"slices"

	"github.com/streambus/streambus/controller/requester"
	"github.com/streambus/streambus/internal/machine"
)

// The active controller logs each deletion of metadata when its batch ends. The node that received the request cannot do that: it
// does not learn the outcome of a command that has timed out.

// deletionLog holds the log messages of a batch.
type deletionLog []machine.Note

// add adds the messages of one call, with the node and the client that have submitted it. A timer has neither.
func (l *deletionLog) add(notes []machine.Note, c *call, self int32) {
	for _, n := range notes {
		n.Attrs = slices.Clip(n.Attrs)
		if c.ctx != nil {
			if client := requester.From(c.ctx); client.Principal != "" {
				n.Attrs = append(n.Attrs, "principal", client.Principal, "host", client.Host)
			}
			via, forwarded := c.ctx.Value(forwarderKey{}).(int32)
			if !forwarded {
				via = self
			}
			n.Attrs = append(n.Attrs, "via_node", via)
		}
		*l = append(*l, n)
	}
}

// forwarderKey is the context key of the ID of the node that has forwarded a command.
type forwarderKey struct{}

// write logs the messages. err is nil if the batch is committed, and otherwise the error for its callers.
func (l deletionLog) write(log *slog.Logger, err error) {
	for _, n := range l {
		switch {
		case err == nil:
			log.Info(n.Text, n.Attrs...)
		case err != errRetry: // the next controller may commit the batch
			log.Warn(deletionUncertain, append([]any{"deletion", n.Text}, n.Attrs...)...)
		}
	}
}

const deletionUncertain = "deletion may have taken effect"

// maxClientText limits each string of a requester.Client in a request.
const maxClientText = 1024

// appendClient encodes the client of a reqTimedCommand.
func appendClient(b []byte, c requester.Client) []byte {
	for _, s := range []string{c.Principal, c.Host} {
		s = s[:min(len(s), maxClientText)]
		b = append(binary.BigEndian.AppendUint16(b, uint16(len(s))), s...)
	}
	return b
}

// cutClient reverses appendClient, and returns the bytes that follow.
func cutClient(b []byte) (c requester.Client, rest []byte, ok bool) {
	for _, s := range []*string{&c.Principal, &c.Host} {
		if len(b) < 2 || len(b) < 2+int(binary.BigEndian.Uint16(b)) {
			return c, nil, false
		}
		end := 2 + int(binary.BigEndian.Uint16(b))
		*s = string(b[2:end])
		b = b[end:]
	}
	return c, b, true
}
