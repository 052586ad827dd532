package controller

import (
	"math"

	"github.com/streambus/streambus/kafkaproto"
)

// GoingBackDeadline is the Link.Deadline of a leading link during and after `streambus link back`. The pause has no end:
// the cluster rejects records and offset commits until the command is cancelled, or the link is deleted.
const GoingBackDeadline = math.MaxInt64

// SwitchedLink returns the link over which the cluster may return to its former source, or nil.
func (img *Image) SwitchedLink() *Link {
	if len(img.links) == 0 || !img.links[0].Standby || img.links[0].Paired || img.links[0].State != LinkLeading {
		return nil
	}
	return img.links[0]
}

// GoingBack reports whether the cluster rejects writes because of `streambus link back`.
func (img *Image) GoingBack() bool {
	l := img.SwitchedLink()
	return l != nil && l.Deadline == GoingBackDeadline
}

// LinkBackTopic holds the progress of the copy to a link's former source.
const LinkBackTopic = "__streambus_link_back"

// KeepsLinkProgress reports whether the topic is LinkBackTopic. It has the origin of a topic of lost records, so no release copies it, or
// rejects its writes during a return.
func (t *Topic) KeepsLinkProgress() bool { return t.KeepsLost() && t.Name == LinkBackTopic }

// checkLinkProgressDeletion protects LinkBackTopic while its link exists, unless all its replicas are unavailable.
func (d *decision) checkLinkProgressDeletion(t *Topic) error {
	l := d.img.SwitchedLink()
	if l == nil || !t.KeepsLinkProgress() || t.Partitions[0].Leader == NoLeader {
		return nil
	}
	return kafkaproto.ErrPolicyViolation.With("link %s needs this topic to return to its source: it is deleted with the link", l.Name)
}
