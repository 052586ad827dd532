package controller

import (
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
)

// siteLevel is the first level of streambus.version at which registrations have a Site.
const siteLevel = 3

// Site holds a broker's address for other nodes, and its log directories. It is empty if the broker registered below
// siteLevel.
type Site struct {
	Address   string   // host:port of its cluster listener
	Directory [16]byte // with the node ID, it identifies the node on that listener
	LogDirs   []string // log.dirs
	Cordoned  []string // the static value of cordoned.log.dirs
}

// KnowsSites reports whether brokers may register a Site. At that level, all nodes can also relay events to brokers
// that are not members of the quorum.
func (img *Image) KnowsSites() bool { return img.level() >= siteLevel }

// Cordoned reports whether cordoned.log.dirs covers all log directories of a broker (KIP-1066). Such a broker keeps its
// replicas, but gets no new ones.
func (img *Image) Cordoned(id int32) bool {
	b, ok := img.Broker(id)
	if !ok {
		return false
	}
	cordoned := b.Site.Cordoned
	if list, set := img.Config(BrokerConfig, strconv.Itoa(int(id)))["cordoned.log.dirs"]; set {
		cordoned = nil
		for dir := range strings.SplitSeq(list, ",") {
			cordoned = append(cordoned, strings.TrimSpace(dir))
		}
	}
	open := func(dir string) bool { return !slices.Contains(cordoned, dir) }
	return !open("*") || len(b.Site.LogDirs) > 0 && !slices.ContainsFunc(b.Site.LogDirs, open)
}

func errCordoned(id int32) error {
	return kafkaproto.ErrInvalidReplicaAssignment.With("The manual partition assignment includes broker %d, but all its log directories are cordoned.", id)
}

func codeSite(c *coder, s *Site) {
	c.str(&s.Address)
	c.uuid(&s.Directory)
	sliceOf(c, &s.LogDirs, (*coder).str)
	sliceOf(c, &s.Cordoned, (*coder).str)
}
