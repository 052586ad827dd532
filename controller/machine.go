package controller

import (
	"fmt"
	"time"

	"github.com/streambus/streambus/internal/config/icebergconfig"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Input is the input of one Step: either a command, with the request ID (Ticket) for its reply, or the key of a timer
// that has fired.
type Input struct {
	Ticket  machine.Ticket
	Command Command
	Timer   string
	// Paused is the total time for which the process has been paused. It does not count towards any wait for a broker.
	Paused time.Duration
}

// Machine holds the state of the active controller. That is the image on which it decides, which may be ahead of the
// committed one, and unreplicated state such as broker sessions and log reports. A node discards its machine when it
// loses the quorum leadership.
type Machine struct {
	img             *Image
	defaults        Defaults
	sessions        sessionTable
	sessionTimerSet bool // the timer with sessionKey is pending
	activeSince     time.Time
	reports         logReports
	departures      []departure

	handovers     map[kafkaproto.TopicPartition]*pendingHandover
	lastRequest   uint64    // the ID of the last handover.Request
	owedChangesAt time.Time // when the timer with owedChangesKey fires; zero if it is not set
}

// NewMachine returns a machine that starts from an image.
func NewMachine(img *Image, d Defaults) *Machine {
	return &Machine{img: img, defaults: d, sessions: sessionTable{}, reports: logReports{}, handovers: map[kafkaproto.TopicPartition]*pendingHandover{}}
}

// Image returns the image on which the next Step decides.
func (m *Machine) Image() *Image { return m.img }

// Step handles one input. It returns the events to replicate, the timers to set, and the reply to the command, which is
// valid once the events are committed. A command that fails produces no events. The notes describe what the events delete.
// With Defaults.Handovers, the reply to a command that replaces running leaders comes from a later Step.
//
// Step does not change the image. The caller must pass the events to Replay before the next Step, or discard the
// machine.
func (m *Machine) Step(now time.Time, in Input) machine.Result[Event] {
	d := &decision{
		Machine: m, img: m.img, now: now, runningTime: now.Add(-in.Paused), level: m.img.level(),
		uncleanChoices: map[kafkaproto.TopicPartition]uncleanChoice{}, handedOver: map[kafkaproto.TopicPartition]bool{},
		claims: map[kafkaproto.TopicPartition]ackClaims{}, losses: map[kafkaproto.TopicPartition]storedLoss{},
	}
	reply := machine.Reply{Ticket: in.Ticket}
	if in.Command == nil {
		reply.Err = d.timerFired(in.Timer)
	} else {
		reply.Value, reply.Err = d.decide(in.Command)
	}
	if reply.Err == nil {
		reply.Err = d.raiseInternalMinISR()
	}
	if d.unsupported != nil {
		reply.Value, reply.Err = nil, d.unsupported
	}
	if reply.Err != nil {
		d.events = nil
		d.steps = handoverSteps{}
	}
	d.passOnClaims()
	d.recordUncleanElections()
	d.watchOwedChanges()
	d.events = append(d.events, UnprovenReplicas{m.img}.obsoleteMarks(d.events)...)
	result := machine.Result[Event]{Records: d.events, Timers: d.timers, Sends: d.sendHandovers(), Notes: deletions(m.img, d.events)}
	if in.Command != nil {
		held := d.holdReply(reply)
		if !held {
			result.Replies = []machine.Reply{reply}
		}
	}
	result.Replies = append(result.Replies, d.steps.released...)
	return result
}

func (d *decision) timerFired(key string) error {
	switch key {
	case rebalanceKey, returnKey:
		d.rebalanceTimer()
	case owedChangesKey:
		d.beginOwedChanges()
	case witnessKey:
		d.emit(d.election().updateWitnesses()...)
	case tokensKey:
		d.tokensTimer()
	default: // sessionKey
		return d.sessionTimer()
	}
	return nil
}

// Replay applies the events of the last Step to the machine's image, before they are committed.
func (m *Machine) Replay(events []Event) error {
	if len(events) == 0 {
		return nil
	}
	next, _, err := m.img.Replay(events)
	if err != nil {
		return err
	}
	m.reports.forget(m.img, events)
	m.img = next
	return nil
}

// Committed replaces the machine's image with the committed result of its last batch, which carries that batch's index.
func (m *Machine) Committed(img *Image) { m.img = img }

// decision is the state of one Step. It collects the events and timers, like Kafka's ControllerResult.
type decision struct {
	*Machine
	img         *Image // the machine's image, plus the events that applyEmitted has applied
	now         time.Time
	runningTime time.Time // now without the pauses of this process; the clock of sessions, log reports and activeSince
	events      []Event
	applied     int // the number of events that are applied to img
	timers      []machine.Timer
	level       int16 // the level of streambus.version after the events
	unsupported error // set if an event is above the level, which cancels the whole Step

	uncleanChoices map[kafkaproto.TopicPartition]uncleanChoice
	handedOver     map[kafkaproto.TopicPartition]bool       // the successor has all acknowledged records
	claims         map[kafkaproto.TopicPartition]ackClaims  // those that the events change
	losses         map[kafkaproto.TopicPartition]storedLoss // the same
	steps          handoverSteps
	shared         election // see sharedElection

	icebergNames map[icebergconfig.Name][]icebergconfig.Name // by their lower-case form; see claimIcebergName
}

// emit adds events to the decision. An event that the cluster's feature level does not allow fails the whole command
// (event_levels.go). Every change of a partition passes here, so this is where its ISR history is updated (min_isr.go).
func (d *decision) emit(events ...Event) {
	for _, e := range events {
		if err := checkLevel(e, d.level); err != nil && d.unsupported == nil {
			d.unsupported = err
		}
		if c, ok := e.(*PartitionChanged); ok {
			c.Partition.updateISRHistory(d.level)
		}
		d.level = levelAfter(e, d.level)
		d.events = append(d.events, e)
	}
}

// applyEmitted applies the events emitted so far to d.img, so that the rest of the Step sees them. It is needed where two parts of a
// Step may change the same partition or broker: when two brokers are fenced at once, the second election must not choose the
// broker that the first has fenced.
func (d *decision) applyEmitted() error {
	if d.unsupported != nil {
		return d.unsupported
	}
	if d.applied == len(d.events) {
		return nil
	}
	next, _, err := d.img.Replay(d.events[d.applied:])
	if err != nil {
		return err
	}
	d.img, d.applied = next, len(d.events)
	return nil
}

func (d *decision) decide(c Command) (any, error) {
	switch c := c.(type) {
	case CreateCluster:
		return d.createCluster(c)
	case TakeOver:
		if c.SkipEpochs {
			d.skipEpochs()
		}
		return nil, d.takeOver(c)
	case RegisterBroker:
		return d.registerBroker(c)
	case UnfenceBroker:
		return nil, d.unfenceBroker(c)
	case FenceBroker:
		return nil, d.fenceBroker(c)
	case ReplicasCorrupted:
		return nil, d.replicasCorrupted(c)
	case ReportLogs:
		return nil, c.decide(d)
	case ReportOfflineReplicas:
		return nil, c.decide(d)
	case UpdateClaims:
		return c.decide(d)
	case DismissLosses:
		return nil, c.decide(d)
	case HandoverResult:
		c.decide(d)
		d.steps.awaited = nil
		return nil, nil
	case ReportSlowReplicas:
		return nil, c.decide(d)
	case BrokerHeartbeat:
		return d.brokerHeartbeat(c)
	case UnregisterBroker:
		return nil, d.unregisterBroker(c)
	case CreateTopics:
		return d.createTopics(c)
	case DeleteTopics:
		return d.deleteTopics(c), nil
	case CreatePartitions:
		return d.createPartitions(c)
	case AllocateProducerIDs:
		return d.allocateProducerIDs(c)
	case ChangeConfigs:
		return d.changeConfigs(c)
	case ElectLeaders:
		return d.electLeaders(c)
	case PreviewUncleanElections:
		return c.decide(d), nil
	case AlterPartition:
		return d.alterPartition(c)
	case AlterReassignments:
		return d.alterReassignments(c)
	case EndGrowth:
		return nil, c.decide(d)
	case UpdateFeatures:
		return nil, d.updateFeatures(c)
	case AlterLink:
		return nil, d.alterLink(c)
	case MirrorTopics:
		return d.mirrorTopics(c)
	case BindStore:
		bindStore(d)
		return nil, nil
	case SwapWriterToken:
		c.decide(d, storeToken)
		return nil, nil
	case SwapWarehouseToken:
		SwapWriterToken(c).decide(d, warehouseToken)
		return nil, nil
	case AdvanceUploadEpoch:
		c.decide(d)
		return nil, nil
	case AddCatalogKey:
		c.decide(d)
		return nil, nil
	case BindWarehouse:
		c.decide(d)
		return nil, nil
	case BindIcebergTable:
		c.decide(d)
		return nil, nil
	case SwapIcebergState:
		return nil, c.decide(d)
	case SetPendingRole:
		d.emit(c.event())
		return nil, nil
	}
	return d.decideSecurity(c)
}

func (d *decision) decideSecurity(c Command) (any, error) {
	switch c := c.(type) {
	case CreateACLs:
		return d.createACLs(c)
	case DeleteACLs:
		return d.deleteACLs(c)
	case AlterScramCredentials:
		return d.alterScram(c), nil
	case CreateToken:
		return d.createToken(c), nil
	case RenewToken:
		return d.renewToken(c)
	case ExpireToken:
		return d.expireToken(c)
	case AlterQuotas:
		return d.alterQuotas(c)
	}
	return nil, fmt.Errorf("controller: unknown command %T", c)
}

// knownBroker returns the registration of the broker that sent a request, after checking the request's broker epoch.
func (d *decision) knownBroker(id int32, epoch int64) (*Broker, error) {
	b, ok := d.img.Broker(id)
	if !ok {
		return nil, kafkaproto.ErrBrokerIDNotRegistered.With("Broker ID %d is not currently registered.", id)
	}
	if b.Epoch != epoch {
		return nil, kafkaproto.ErrStaleBrokerEpoch.With("Expected broker epoch %d, but got broker epoch %d.", b.Epoch, epoch)
	}
	return b, nil
}
