package quorum

import (
	"encoding/binary"
	"fmt"
	"io"
)

// frame is one request or response on a connection between nodes. docs/format/submit.md specifies the encoding.
type frame struct {
	id   uint64 // request ID, which the response repeats
	kind byte
	body []byte
}

// Kinds of requests. Those named notify have no response. Kind 1 is retired.
const (
	reqDescribe     byte = 2
	reqJoin         byte = 3  // see joinRequest
	notifyAddress   byte = 4  // the address of the caller's cluster listener
	reqJoinOrFollow byte = 5  // like reqJoin, but a full quorum responds with a view to follow (tree.go)
	notifyIndex     byte = 6  // the frame's id is the index of a metadata follower's last batch
	reqStatus       byte = 7  // one byte to request nodeStatus.CallerEpoch, otherwise empty
	reqPing         byte = 8  // the response has a clockReading
	reqTimedCommand byte = 9  // commandLimits, the client, then the command (late_commands.go)
	reqChecksum     byte = 10 // an index; the response is the fingerprint after that entry (divergence.go)
)

// Kinds of responses. respValue and respFailure begin with the index of the batch that the caller must apply first (8
// bytes).
const (
	respValue          byte = 1
	respFailure        byte = 2 // the command's own error
	respNotLeader      byte = 3 // the request had no effect, because this node is not the leader
	respUnknownOutcome byte = 4 // the request may have had an effect, because this node was deposed meanwhile
	respExpired        byte = 5 // the reqTimedCommand had no effect, because it arrived too late
)

const (
	maxFrame    = 16 << 20 // bytes; far more than a request with 10,000 partitions or configs needs
	frameHeader = 4 + 8 + 1
)

func (f frame) bytes() []byte {
	b := make([]byte, 0, frameHeader+len(f.body))
	b = binary.BigEndian.AppendUint32(b, uint32(9+len(f.body)))
	b = binary.BigEndian.AppendUint64(b, f.id)
	b = append(b, f.kind)
	return append(b, f.body...)
}

// readFrame reads one frame. It allocates memory as the bytes arrive, so a false length cannot cause a large
// allocation.
func readFrame(r io.Reader) (frame, error) {
	var head [frameHeader]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return frame{}, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n < 9 || n > maxFrame {
		return frame{}, fmt.Errorf("invalid frame size %d, expected 9 to %d bytes", n, maxFrame)
	}
	f := frame{id: binary.BigEndian.Uint64(head[4:]), kind: head[12]}
	var err error
	f.body, err = io.ReadAll(io.LimitReader(r, int64(n)-9))
	if err == nil && len(f.body) < int(n)-9 {
		err = io.ErrUnexpectedEOF
	}
	return f, err
}

// splitIndex splits a response body into the batch index and the payload.
func (f frame) splitIndex() (index uint64, payload []byte, ok bool) {
	if len(f.body) < 8 {
		return 0, nil, false
	}
	return binary.BigEndian.Uint64(f.body), f.body[8:], true
}
