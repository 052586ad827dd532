package quorum

import (
	"strconv"
	"strings"
	"time"

	"github.com/streambus/streambus/controller"
)

// nodeInfo is the information that a node reports about itself in a hello response. It is sent as lines of text, in the
// field that a request uses for hello.Wanted. Each part is optional.
// docs/format/hello.md describes the lines.
type nodeInfo struct {
	features []controller.FeatureRange
	release  release

	// bootstrap is sent in response to purposeProbe.
	bootstrap    bootstrapState
	hasBootstrap bool

	// restore is sent by a node that has been in a cluster.
	restore *restoreInfo

	// session is the node's broker.session.timeout.ms. It is sent in response to purposeHeartbeat.
	session    time.Duration
	hasSession bool
	// noFastFencing is Options.NoFastFencing, and is sent with session.
	noFastFencing bool

	// challenge, unless empty, must be confirmed by the caller before its Raft connection is accepted (callback.go).
	challenge string
}

// restoreInfo identifies the fork of a restored cluster that a node belongs to (restored.go).
type restoreInfo struct {
	id    string
	state string // restoredState for the caller; empty until the node has metadata
}

// The names of the lines that have the form NAME=VALUE.
const (
	releaseLine   = "release"
	restoreLine   = "restore"
	sessionLine   = "session"
	fencingLine   = "fencing"
	challengeLine = "challenge"
)

// encode returns the text of the info. The features and the bootstrap state are found by their line numbers, so they come first.
func (n nodeInfo) encode() string {
	lines := []string{controller.FormatFeatures(n.features)}
	if n.hasBootstrap {
		lines = append(lines, n.bootstrap.text())
	}
	if n.release != 0 {
		lines = append(lines, releaseLine+"="+strconv.Itoa(int(n.release)))
	}
	if r := n.restore; r != nil {
		line := restoreLine + "=" + r.id
		if r.state != "" {
			line += " " + r.state
		}
		lines = append(lines, line)
	}
	if n.hasSession {
		lines = append(lines, sessionLine+"="+strconv.FormatInt(n.session.Milliseconds(), 10))
	}
	if n.noFastFencing {
		lines = append(lines, fencingLine+"=timeout")
	}
	if n.challenge != "" {
		lines = append(lines, challengeLine+"="+n.challenge)
	}
	return strings.Join(lines, "\n")
}

// parseNodeInfo reverses encode. It skips unknown lines, which a later release may add.
func parseNodeInfo(text string) nodeInfo {
	lines := strings.Split(text, "\n")
	n := nodeInfo{features: controller.ParseFeatures(lines[0])}
	for i, line := range lines[1:] {
		switch name, value, _ := strings.Cut(line, "="); {
		case name == releaseLine:
			if number, err := strconv.ParseUint(value, 10, 8); err == nil {
				n.release = release(number)
			}
		case name == restoreLine:
			id, state, _ := strings.Cut(value, " ")
			n.restore = &restoreInfo{id: id, state: state}
		case name == sessionLine:
			if millis, err := strconv.ParseUint(value, 10, 32); err == nil {
				n.session = time.Duration(millis) * time.Millisecond
				n.hasSession = true
			}
		case name == fencingLine:
			n.noFastFencing = value == "timeout"
		case name == challengeLine:
			n.challenge = value
		case i == 0:
			n.bootstrap, n.hasBootstrap = parseBootstrapState(line)
		}
	}
	return n
}
