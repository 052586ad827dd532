package controller

import (
	"slices"
	"strings"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/kafkaproto"
)

// LinkState says which of the two clusters of a link takes the writes.
type LinkState string

// The states of a link. Their texts are stored.
const (
	// LinkFollowing: this cluster copies the other one.
	LinkFollowing LinkState = "following"
	// LinkPromoting: the mirrors have become topics, and clients wait until no group is ahead of a log.
	LinkPromoting LinkState = "promoting"
	// LinkLeading: this cluster takes the writes.
	LinkLeading LinkState = "leading"
	// LinkHolding: clients wait while the other cluster copies the last records. It ends at Link.Deadline.
	LinkHolding LinkState = "holding"
)

// Link is the connection to another cluster. Package link acts on it.
type Link struct {
	Name     string
	Version  int64 // rises with each change
	State    LinkState
	Epoch    int32  // rises whenever the writes move to the other side; the side with the higher one is right
	Peer     string // the id of the other cluster
	Standby  bool   // while it follows, this cluster sends its clients to the other one
	Paired   bool   // the other cluster has the same link, and the topics of coordinators are copied too
	Deadline int64  // in ms since 1970: of LinkHolding; or until when LinkFollowing passes requests on, after a switch
	Settings string // what is copied, and from where; the controller does not read it
	Secret   config.Secret
	Seen     []int64 // sorted hashes of the ACLs and quotas that the source had last, so that their removal can be followed
}

// Origin is what a link has to do with a topic.
type Origin struct {
	Link     string             // not empty: the topic is a mirror, which only this link writes to
	SourceID kafkaproto.TopicID // of the topic that it copies
	Via      []string           // the ids of the clusters that its records came through
	// PromotedAt is the first leader epoch after a promotion. No coordinator will end the transactions that began before it.
	PromotedAt kafkaproto.LeaderEpoch
	Lost       bool // the topic keeps what was cut from a mirror; no link copies it
}

// MirroredBy returns the name of the link of a mirror, and "" for any other topic.
func (t *Topic) MirroredBy() string {
	if t.Origin == nil {
		return ""
	}
	return t.Origin.Link
}

// KeepsLost tells whether the topic keeps what was cut from a mirror.
func (t *Topic) KeepsLost() bool { return t.Origin != nil && t.Origin.Lost }

// Links returns all links, sorted by name. The slice must not be changed.
func (img *Image) Links() []*Link { return img.links }

// Link finds a link by name; nil if there is none.
func (img *Image) Link(name string) *Link {
	if i := slices.IndexFunc(img.links, func(l *Link) bool { return l.Name == name }); i >= 0 {
		return img.links[i]
	}
	return nil
}

// Standby returns the link because of which this cluster serves no clients now, or nil. Such a link is the only one.
func (img *Image) Standby() *Link {
	if len(img.links) == 0 || !img.links[0].Standby || img.links[0].State == LinkLeading {
		return nil
	}
	return img.links[0]
}

// HighestLeaderEpoch is that of all partitions.
func (img *Image) HighestLeaderEpoch() (epoch kafkaproto.LeaderEpoch) {
	for t := range img.Topics() {
		for _, p := range t.Partitions {
			epoch = max(epoch, p.LeaderEpoch)
		}
	}
	return epoch
}

// LinkChanged is the whole new state of a link. One without a State is removed.
type LinkChanged struct{ Link Link }

// OriginChanged replaces the Origin of a topic.
type OriginChanged struct {
	Topic  kafkaproto.TopicID
	Origin Origin
}

func (*LinkChanged) kind() eventKind   { return kindLinkChanged }
func (*OriginChanged) kind() eventKind { return kindOriginChanged }

func (e *LinkChanged) code(c *coder) { codeLink(c, &e.Link) }

func (e *OriginChanged) code(c *coder) {
	codeTopicID(c, &e.Topic)
	codeOrigin(c, &e.Origin)
}

func codeLink(c *coder, l *Link) {
	c.str(&l.Name)
	c.int64(&l.Version)
	c.str((*string)(&l.State))
	c.int32(&l.Epoch)
	c.str(&l.Peer)
	c.bool(&l.Standby)
	c.bool(&l.Paired)
	c.int64(&l.Deadline)
	c.str(&l.Settings)
	codeSecret(c, &l.Secret)
	sliceOf(c, &l.Seen, (*coder).int64)
}

func codeOrigin(c *coder, o *Origin) {
	c.str(&o.Link)
	codeTopicID(c, &o.SourceID)
	sliceOf(c, &o.Via, (*coder).str)
	c.int32((*int32)(&o.PromotedAt))
	c.bool(&o.Lost)
}

func (b *builder) changeLink(e *LinkChanged) {
	links := slices.DeleteFunc(slices.Clone(b.img.links), func(l *Link) bool { return l.Name == e.Link.Name })
	if e.Link.State != "" {
		links = append(links, &e.Link)
	}
	slices.SortFunc(links, func(a, b *Link) int { return strings.Compare(a.Name, b.Name) })
	b.img.links = links
}

func (b *builder) changeOrigin(e *OriginChanged) error {
	t, err := b.topicToChange(e.Topic)
	if err == nil {
		t.Origin = &e.Origin
	}
	return err
}

// addLinkEvents adds those about links to a snapshot.
func (img *Image) addLinkEvents(s *snapshotWriter) {
	for _, l := range img.links {
		e := &LinkChanged{*l}
		if !s.secrets {
			e.Link.Secret = config.Secret{}
		}
		s.add(e)
	}
}
