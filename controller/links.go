package controller

import (
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
)

// LinkState specifies which of a link's two clusters accepts writes.
type LinkState string

// The states of a link. Their values are stored.
const (
	// LinkFollowing means that this cluster mirrors the other one.
	LinkFollowing LinkState = "following"
	// LinkPromoting means that the mirrors have become ordinary topics. Clients wait until no group's offset is beyond
	// the end of a log.
	LinkPromoting LinkState = "promoting"
	// LinkLeading means that this cluster accepts the writes.
	LinkLeading LinkState = "leading"
	// LinkHolding means that clients wait while the other cluster copies the last records, or while a forwarding
	// standby verifies its copy. The state ends at Link.Deadline.
	LinkHolding LinkState = "holding"
)

// Link is a cluster link, which mirrors topics from or to another cluster. The controller stores it, and package link
// runs it.
type Link struct {
	Name     string
	Version  int64 // increases with each change
	State    LinkState
	Epoch    int32  // increases whenever writes move to the other cluster; the higher epoch wins
	Peer     string // the ID of the other cluster
	Standby  bool   // while following, this cluster redirects its clients to the other one
	Paired   bool   // the other cluster has the same link, and internal topics are mirrored too
	Deadline int64  // Unix ms: the end of LinkHolding or, in LinkFollowing, of relaying (paired) or of a pause in forwarding; see also GoingBackDeadline
	Settings string // the source and what to mirror; opaque to the controller
	Secret   config.Secret
	Seen     []int64 // sorted hashes of the ACLs and quotas last seen at the source, to detect their removal
}

// Origin describes a topic's relationship to a cluster link.
type Origin struct {
	Link     string             // if set, the topic is a mirror, which only this link writes to
	SourceID kafkaproto.TopicID // the ID of the source topic
	Via      []string           // the IDs of the clusters that its mirrored records have passed through; it outlasts a switch
	// PromotedAt is the first leader epoch after a promotion. No coordinator will end the transactions that began in
	// earlier epochs.
	PromotedAt kafkaproto.LeaderEpoch
	Lost       bool // the topic holds records that were truncated from a mirror; no link mirrors it
}

// MirroredBy returns the name of the link that writes to a mirror topic, and "" for any other topic.
func (t *Topic) MirroredBy() string {
	if t.Origin == nil {
		return ""
	}
	return t.Origin.Link
}

// KeepsLost reports whether the topic holds records that were truncated from a mirror.
func (t *Topic) KeepsLost() bool { return t.Origin != nil && t.Origin.Lost }

// Links returns all links, sorted by name. The slice must not be changed.
func (img *Image) Links() []*Link { return img.links }

// Link returns the link with the given name, or nil.
func (img *Image) Link(name string) *Link {
	if i := slices.IndexFunc(img.links, func(l *Link) bool { return l.Name == name }); i >= 0 {
		return img.links[i]
	}
	return nil
}

// Standby returns the link that currently keeps this cluster from serving clients, or nil. Such a link is the cluster's
// only one.
func (img *Image) Standby() *Link {
	if len(img.links) == 0 || !img.links[0].Standby || img.links[0].State == LinkLeading {
		return nil
	}
	return img.links[0]
}

// HighestLeaderEpoch returns the highest leader epoch of any partition.
func (img *Image) HighestLeaderEpoch() (epoch kafkaproto.LeaderEpoch) {
	for t := range img.Topics() {
		for _, p := range t.Partitions {
			epoch = max(epoch, p.LeaderEpoch)
		}
	}
	return epoch
}

// LinkChanged holds the complete new state of a link. An empty State deletes the link.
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

// addLinkEvents adds the links to a snapshot.
func (img *Image) addLinkEvents(s *snapshotWriter) {
	for _, l := range img.links {
		e := &LinkChanged{*l}
		if !s.secrets {
			e.Link.Secret = config.Secret{}
		}
		s.add(e)
	}
}
