package controller

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/streambus/streambus/kafkaproto"
)

// UpdateFeatures is Kafka's request of that name (KIP-584): it changes finalized features, all or none. Answered with nil.
// Error: INVALID_UPDATE_VERSION.
type UpdateFeatures struct {
	Updates      []FeatureUpdate // of two with the same name the later one counts
	ValidateOnly bool
	// Controller is the id of the active controller, and Nodes are the members of the quorum, itself among them. The quorum fills
	// in both where the command is decided.
	Controller int32
	Nodes      []NodeFeatures
}

// FeatureUpdate sets one feature; level 0 is off.
type FeatureUpdate struct {
	Name  string
	Level int16
	Type  UpgradeType
}

// UpgradeType says whether a lower level is meant, with Kafka's numbers.
type UpgradeType int8

// Upgrade types.
const (
	Upgrade         UpgradeType = 1
	SafeDowngrade   UpgradeType = 2
	UnsafeDowngrade UpgradeType = 3 // even if that loses metadata
)

// NodeFeatures is what a member of the quorum supports.
type NodeFeatures struct {
	ID       int32
	Answered bool // else Features is not known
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
		if why := d.refusal(c, u); why != "" {
			return kafkaproto.ErrInvalidUpdateVersion.With("The update failed for all features since the following feature had an error: %s", why)
		}
	}
	epoch := d.img.featuresEpoch
	for _, u := range updates {
		if d.img.features[u.Name] == u.Level {
			continue
		}
		if u.Name == EligibleReplicas && u.Level > 0 {
			d.prepareEligibleReplicas()
		}
		epoch++
		d.emit(&FeatureChanged{Name: u.Name, Level: u.Level, Epoch: epoch})
		if u.Name == StreambusVersion && d.img.level() == 0 {
			d.noteFeatures(c.Nodes)
		}
	}
	if c.ValidateOnly {
		d.events = nil
	}
	return nil
}

// refusal is the reason to refuse an update, in Kafka's words, or empty.
func (d *decision) refusal(c UpdateFeatures, u FeatureUpdate) string {
	invalid := func(why string) string {
		return fmt.Sprintf("Invalid update version %d for feature %s. %s", u.Level, u.Name, why)
	}
	now := d.img.features[u.Name]
	switch {
	case u.Type < Upgrade || u.Type > UnsafeDowngrade:
		return invalid("The controller does not support the given upgrade type.")
	case u.Level < 0:
		return invalid("A feature version cannot be less than 0.")
	}
	if why := d.notSupported(c, u); why != "" {
		return invalid(why)
	}
	switch {
	case u.Level < now && u.Type == Upgrade:
		return invalid("Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade.")
	case u.Level > now && u.Type != Upgrade:
		return invalid("Can't downgrade to a newer version.")
	case u.Level < now && u.Name == KRaftVersion:
		return invalid("Can't downgrade the version of this feature.")
	case u.Level < now && u.Name == StreambusVersion:
		return invalid("Can't downgrade the version of this feature: nodes of an older release could not read the metadata that has been written since.")
	case u.Level < now && u.Name == MetadataVersion && metadataChanged(u.Level, now):
		why := "Refusing to perform the requested downgrade because it might delete metadata information."
		if u.Type == UnsafeDowngrade {
			why = "Unsafe metadata downgrade is not supported in this version."
		}
		return fmt.Sprintf("Unsupported metadata.version downgrade from %d to %d. %s", now, u.Level, why)
	}
	return ""
}

// notSupported names the first node that can't work at the level of an update: this one, a registered broker, whether it runs or
// not, or another controller.
func (d *decision) notSupported(c UpdateFeatures, u FeatureUpdate) string {
	if why := outOfRange(fmt.Sprintf("Local controller %d", c.Controller), SupportedFeatures(), u); why != "" {
		return why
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
		if why := node.notSupported("Broker", u); why != "" {
			return why
		}
	}
	for _, node := range controllers {
		if why := node.notSupported("Controller", u); why != "" {
			return why
		}
	}
	return ""
}

func (n NodeFeatures) notSupported(role string, u FeatureUpdate) string {
	who := fmt.Sprintf("%s %d", role, n.ID)
	if n.Answered {
		return outOfRange(who, n.Features, u)
	}
	if outOfRange(who, firstFeatures, u) != "" {
		return who + " is unreachable and may not support this feature."
	}
	return ""
}

// outOfRange says that somebody does not support the level of an update, in Kafka's words, or nothing.
func outOfRange(who string, supported []FeatureRange, u FeatureUpdate) string {
	switch r := rangeOf(supported, u.Name); {
	case u.Level >= r.Min && u.Level <= r.Max:
		return ""
	case r.Max == 0:
		return who + " does not support this feature."
	default:
		return fmt.Sprintf("%s only supports versions %d-%d", who, r.Min, r.Max)
	}
}

// noteFeatures writes down what the registered brokers support, from level 1 of streambus.version on. Before, no event could hold it.
func (d *decision) noteFeatures(nodes []NodeFeatures) {
	for _, n := range nodes {
		if b, ok := d.img.Broker(n.ID); ok && n.Answered {
			registered := *b
			registered.Features = n.Features
			d.emit(&BrokerRegistered{Broker: registered})
		}
	}
}
