package controller

import (
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/kafkaproto"
)

// siteLevel is the level of streambus.version from which on registrations have a Site.
const siteLevel = 3

// Site says where a broker is: how other nodes reach it, and where it keeps replicas. It is empty if the broker registered before the cluster
// knew sites.
type Site struct {
	Address   string   // host:port of its cluster listener
	Directory [16]byte // with its id, the name of the node on that listener
	LogDirs   []string // log.dirs
	Cordoned  []string // cordoned.log.dirs as the process was started with it
}

// KnowsSites returns true if brokers may register a Site. All nodes can then pass events on to brokers that are no members of the quorum.
func (img *Image) KnowsSites() bool { return img.level() >= siteLevel }

// Cordoned returns true if cordoned.log.dirs names all directories of a broker (KIP-1066). It keeps its replicas, and gets no new ones.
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
