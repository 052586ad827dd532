package controller

import (
	"maps"
	"slices"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// maxBrokerAddresses limits the length of each list in a registration, such as its listeners and directories.
const maxBrokerAddresses = 256

// registerBroker corresponds to Kafka's ClusterControlManager.registerBroker. A retry by the same incarnation gets the
// same broker epoch. A new incarnation starts fenced and implies that the previous one has stopped, so the broker
// leaves its ISRs in the same batch.
func (d *decision) registerBroker(c RegisterBroker) (RegisterBrokerResult, error) {
	if c.ID < 0 || c.Incarnation == [16]byte{} || max(len(c.Listeners), len(c.Directories), len(c.Features), len(c.Site.LogDirs), len(c.Site.Cordoned)) > maxBrokerAddresses {
		return RegisterBrokerResult{}, kafkaproto.ErrInvalidRequest.With("A registration needs a broker id and an incarnation, and at most %d listeners and directories.", maxBrokerAddresses)
	}
	old, known := d.img.Broker(c.ID)
	if known && old.Incarnation == c.Incarnation {
		d.renewSession(c.ID, old.Epoch)
		return RegisterBrokerResult{Epoch: old.Epoch}, nil
	}
	if known && d.alive(old) && !shareDirectory(old.Directories, c.Directories) {
		return RegisterBrokerResult{}, kafkaproto.ErrDuplicateBrokerRegistration.With(
			"Another broker is registered with the broker id %d, and it is alive.", c.ID)
	}
	if err := d.supportsFinalized(c); err != nil {
		return RegisterBrokerResult{}, err
	}
	d.emit(d.election().updateWitnesses()...)
	if err := d.applyEmitted(); err != nil {
		return RegisterBrokerResult{}, err
	}
	// The previous incarnation has stopped, and other brokers may have stopped with it.
	if known && c.Previous != nil {
		d.sessions.suspectCommonFailure(old, d.runningTime, d.sessionTimeout())
	}
	b := Broker{
		ID: c.ID, Epoch: d.img.lastBrokerEpoch + 1, Incarnation: c.Incarnation, Rack: c.Rack,
		Listeners: slices.Clone(c.Listeners), Directories: slices.Clone(c.Directories), Fenced: true,
	}
	if d.img.level() > 0 {
		b.Features = slices.Clone(c.Features)
	}
	if d.img.KnowsSites() {
		b.Site = c.Site
	}
	d.emit(&BrokerRegistered{Broker: b})
	e := d.election()
	e.leaving = c.ID
	e.registering = c.ID
	d.electForRegistration(e, old, c)
	d.renewSession(c.ID, b.Epoch)
	return RegisterBrokerResult{Epoch: b.Epoch}, nil
}

// supportsFinalized returns UNSUPPORTED_VERSION if the broker does not support a finalized feature level.
func (d *decision) supportsFinalized(c RegisterBroker) error {
	if c.Features == nil {
		return nil // a broker lists none at level 0, and stops at the first unknown event
	}
	for _, name := range slices.Sorted(maps.Keys(d.img.features)) {
		level, r := d.img.features[name], rangeOf(c.Features, name)
		if level < r.Min || level > r.Max {
			return kafkaproto.ErrUnsupportedVersion.With(
				"Unable to register because the broker does not support finalized version %d of %s. The broker wants a version between %d and %d, inclusive.",
				level, name, r.Min, r.Max)
		}
	}
	return nil
}

// shareDirectory reports whether two incarnations of a broker have a log directory in common. The newer one then need
// not wait for the old session to expire. Either it holds the directory's lock, so the old process has exited, or it
// runs on a copy, which the quorum rejects while the original responds.
func shareDirectory(a, b [][16]byte) bool {
	return slices.ContainsFunc(a, func(dir [16]byte) bool { return slices.Contains(b, dir) })
}

func (d *decision) unfenceBroker(c UnfenceBroker) error {
	b, err := d.knownBroker(c.ID, c.Epoch)
	if err != nil {
		return err
	}
	d.renewSession(c.ID, c.Epoch)
	return d.unfence(b)
}

// unfence makes a broker active and holds elections for its leaderless partitions, like Kafka's handleBrokerUnfenced.
// The broker rejoins other ISRs only when their leaders propose that.
func (d *decision) unfence(b *Broker) error {
	if !b.Fenced {
		return nil
	}
	d.emit(&BrokerChanged{ID: b.ID, Epoch: b.Epoch, ShuttingDown: b.ShuttingDown})
	if b.ShuttingDown {
		return nil
	}
	e := d.election()
	e.unfenced = b.ID
	d.electForBroker(b.ID, e)
	d.markInternalTopics()
	return d.growTopics()
}

// fenceBroker fences a broker that refuses connections, without waiting for its session to expire. It updates the
// witnesses first, because suspectCommonFailure erases the confirmations that this needs.
func (d *decision) fenceBroker(c FenceBroker) error {
	b, err := d.knownBroker(c.ID, c.Epoch)
	if err != nil {
		return err
	}
	d.emit(d.election().updateWitnesses()...)
	if err := d.applyEmitted(); err != nil {
		return err
	}
	d.sessions.suspectCommonFailure(b, d.runningTime, d.sessionTimeout())
	delete(d.sessions, c.ID)
	d.fence(b)
	return nil
}

// fence fences a broker, removes it from its ISRs and moves its leaderships, all in one batch. It corresponds to
// Kafka's handleBrokerFenced.
func (d *decision) fence(b *Broker) {
	if b.Fenced {
		return
	}
	d.emit(&BrokerChanged{ID: b.ID, Epoch: b.Epoch, Fenced: true, ShuttingDown: b.ShuttingDown})
	e := d.election()
	e.leaving = b.ID
	d.electForBroker(b.ID, e)
	if len(d.departures) > 0 {
		d.timers = append(d.timers, machine.Timer{Key: witnessKey, At: d.now.Add(witnessDelay)})
	}
}

// brokerHeartbeat renews the session and applies the state that the broker requests, like Kafka's
// processBrokerHeartbeat. A shutdown is allowed in the first response, because that is sent only after the handovers have ended
// and the leader changes are committed.
func (d *decision) brokerHeartbeat(c BrokerHeartbeat) (BrokerHeartbeatResult, error) {
	b, err := d.knownBroker(c.ID, c.Epoch)
	if err != nil {
		return BrokerHeartbeatResult{}, err
	}
	d.renewSession(c.ID, c.Epoch)
	switch {
	case c.WantShutdown && !(b.ShuttingDown && c.WantFenced):
		d.shutDown(b)
	case c.WantFenced:
		d.sessions.setWantsFenced(c.ID)
		d.fence(b)
	case !b.ShuttingDown:
		if b.Fenced {
			d.scheduleReturn()
		}
		if err := d.unfence(b); err != nil {
			return BrokerHeartbeatResult{}, err
		}
	}
	if err := d.applyEmitted(); err != nil {
		return BrokerHeartbeatResult{}, err
	}
	return BrokerHeartbeatResult{Fenced: !d.img.brokerServes(c.ID), ShutdownAllowed: c.WantShutdown}, nil
}

// shutDown starts or continues a controlled shutdown, like Kafka's handleBrokerInControlledShutdown. The broker leaves its ISRs and
// its leaderships move, except that it keeps leading the partitions without another candidate until it stops.
func (d *decision) shutDown(b *Broker) {
	if !b.ShuttingDown {
		d.emit(&BrokerChanged{ID: b.ID, Epoch: b.Epoch, Fenced: b.Fenced, ShuttingDown: true})
	}
	e := d.election()
	e.leaving, e.leavingServes = b.ID, true
	d.electForBroker(b.ID, e)
}

func (d *decision) unregisterBroker(c UnregisterBroker) error {
	b, ok := d.img.Broker(c.ID)
	if !ok {
		return kafkaproto.ErrBrokerIDNotRegistered.With("Broker ID %d is not currently registered", c.ID)
	}
	if !b.Fenced {
		return kafkaproto.ErrInvalidRequest.With("Broker %d is alive: stop it first.", c.ID)
	}
	delete(d.sessions, c.ID)
	d.emit(&BrokerUnregistered{ID: c.ID, Epoch: b.Epoch})
	d.emit(slowReplicaField.replaceAll(d.img, brokerResource(c.ID), nil)...)
	d.emit(offlineReplicaField.replaceAll(d.img, brokerResource(c.ID), nil)...)
	// The directory IDs are deleted with the registration, so a successor with an empty disk could not be detected
	// later. The replicas are therefore treated as lost now.
	e := d.election()
	e.leaving = c.ID
	d.electForRegistration(e, b, RegisterBroker{ID: c.ID, Clean: true})
	return nil
}

// brokerServes reports whether a broker is registered and unfenced. It may be shutting down.
func (img *Image) brokerServes(id int32) bool {
	b, ok := img.Broker(id)
	return ok && !b.Fenced
}

// Rack returns a broker's rack, or "" if it has none or is not registered.
func (img *Image) Rack(id int32) string {
	if b, ok := img.Broker(id); ok && b.Rack != nil {
		return *b.Rack
	}
	return ""
}
