package controller

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// UpdateFeatures is Kafka's UpdateFeatures request (KIP-584). It changes the finalized features atomically. The result
// is nil.
//
// Errors: INVALID_UPDATE_VERSION.
type UpdateFeatures struct {
	Updates      []FeatureUpdate // the last update of each feature takes effect
	ValidateOnly bool
	// Controller is the ID of the active controller, and Nodes are all members of the quorum, including that one. The
	// quorum on the active controller fills in both fields.
	Controller int32
	Nodes      []NodeFeatures
}

// FeatureUpdate sets the level of one feature. Level 0 disables it.
type FeatureUpdate struct {
	Name  string
	Level int16
	Type  UpgradeType
}

// UpgradeType specifies whether an update is an upgrade or a downgrade. The values are Kafka's.
type UpgradeType int8

// Upgrade types.
const (
	Upgrade         UpgradeType = 1
	SafeDowngrade   UpgradeType = 2
	UnsafeDowngrade UpgradeType = 3 // even if that loses metadata
)

// NodeFeatures holds the features that a member of the quorum supports.
type NodeFeatures struct {
	ID       int32
	Answered bool // the node has responded; otherwise Features is unknown
	Features []FeatureRange
}

func (UpdateFeatures) command() {}

func (d *decision) updateFeatures(c UpdateFeatures) error {
	last := map[string]int{}
	for i, u := range c.Updates {
		last[u.Name] = i
	}
	var updates []FeatureUpdate
	for i, u := range c.Updates {
		if last[u.Name] == i {
			updates = append(updates, u)
		}
	}
	for _, u := range updates {
		if reason := d.rejectionReason(c, u); reason != "" {
			return kafkaproto.ErrInvalidUpdateVersion.With("The update failed for all features since the following feature had an error: %s", reason)
		}
	}
	epoch := d.img.featuresEpoch
	for _, u := range updates {
		if d.img.features[u.Name] == u.Level {
			continue
		}
		if u.Name == EligibleReplicas && u.Level > 0 {
			d.prepareEligibleReplicas(d.level)
		}
		epoch++
		d.emit(&FeatureChanged{Name: u.Name, Level: u.Level, Epoch: epoch})
		if u.Name == StreambusVersion && d.img.level() == 0 {
			d.recordBrokerFeatures(c.Nodes)
		}
	}
	if c.ValidateOnly {
		d.events = nil
		return nil
	}
	if d.img.level() < MinISRLevel && d.level >= MinISRLevel {
		if err := d.enableDefaultMinISR(); err != nil {
			return err
		}
	}
	return d.applyMinISRChange()
}

// rejectionReason returns Kafka's message for rejecting an update, or "" if the update is valid.
func (d *decision) rejectionReason(c UpdateFeatures, u FeatureUpdate) string {
	invalid := func(reason string) string {
		return fmt.Sprintf("Invalid update version %d for feature %s. %s", u.Level, u.Name, reason)
	}
	current := d.img.features[u.Name]
	switch {
	case u.Type < Upgrade || u.Type > UnsafeDowngrade:
		return invalid("The controller does not support the given upgrade type.")
	case u.Level < 0:
		return invalid("A feature version cannot be less than 0.")
	}
	if reason := d.unsupportedReason(c, u); reason != "" {
		return invalid(reason)
	}
	switch {
	case u.Level < current && u.Type == Upgrade:
		return invalid("Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade.")
	case u.Level > current && u.Type != Upgrade:
		return invalid("Can't downgrade to a newer version.")
	case u.Level < current && u.Name == KRaftVersion:
		return invalid("Can't downgrade the version of this feature.")
	case u.Level < current && u.Name == StreambusVersion:
		return invalid("Can't downgrade the version of this feature: nodes of an older release could not read the metadata that has been written since.")
	case u.Level < current && u.Name == MetadataVersion && metadataChanged(u.Level, current):
		reason := "Refusing to perform the requested downgrade because it might delete metadata information."
		if u.Type == UnsafeDowngrade {
			reason = "Unsafe metadata downgrade is not supported in this version."
		}
		return fmt.Sprintf("Unsupported metadata.version downgrade from %d to %d. %s", current, u.Level, reason)
	}
	return ""
}

// unsupportedReason returns a message about the first node that does not support the level of an update, or "" if all
// do. It checks this node, then the registered brokers, whether or not they are running, and then the other
// controllers.
func (d *decision) unsupportedReason(c UpdateFeatures, u FeatureUpdate) string {
	if reason := outOfRange(fmt.Sprintf("Local controller %d", c.Controller), SupportedFeatures(), u); reason != "" {
		return reason
	}
	controllers := slices.SortedFunc(slices.Values(c.Nodes), func(a, b NodeFeatures) int { return cmp.Compare(a.ID, b.ID) })
	for b := range d.img.Brokers() {
		node := NodeFeatures{ID: b.ID}
		if i := slices.IndexFunc(controllers, func(n NodeFeatures) bool { return n.ID == b.ID }); i >= 0 {
			node = controllers[i]
			controllers = slices.Delete(controllers, i, i+1)
		}
		if !node.Answered && b.Features != nil {
			node.Answered, node.Features = true, b.Features
		}
		if reason := node.unsupportedReason("Broker", u); reason != "" {
			return reason
		}
	}
	for _, node := range controllers {
		if reason := node.unsupportedReason("Controller", u); reason != "" {
			return reason
		}
	}
	return ""
}

func (n NodeFeatures) unsupportedReason(role string, u FeatureUpdate) string {
	nodeName := fmt.Sprintf("%s %d", role, n.ID)
	if n.Answered {
		return outOfRange(nodeName, n.Features, u)
	}
	if outOfRange(nodeName, firstReleaseFeatures, u) != "" {
		return nodeName + " is unreachable and may not support this feature."
	}
	return ""
}

// outOfRange returns Kafka's message if a node does not support the level of an update, and "" otherwise.
func outOfRange(nodeName string, supported []FeatureRange, u FeatureUpdate) string {
	switch r := rangeOf(supported, u.Name); {
	case u.Level >= r.Min && u.Level <= r.Max:
		return ""
	case r.Max == 0:
		return nodeName + " does not support this feature."
	default:
		return fmt.Sprintf("%s only supports versions %d-%d", nodeName, r.Min, r.Max)
	}
}

// recordBrokerFeatures adds the supported features to the existing broker registrations when streambus.version leaves
// level 0, at which no event could hold them.
func (d *decision) recordBrokerFeatures(nodes []NodeFeatures) {
	for _, n := range nodes {
		if b, ok := d.img.Broker(n.ID); ok && n.Answered {
			registered := *b
			registered.Features = n.Features
			d.emit(&BrokerRegistered{Broker: registered})
		}
	}
}
