package modeltest

import "slices"

// operation is one step of a plan. Its exported fields are its arguments. Every subsequence of a plan must be a valid plan, so an
// operation creates what it needs, such as its topic, and does nothing if it does not apply.
type operation interface {
	// generate chooses the arguments. It can't see the cluster, so a seed always gives the same plan.
	generate(g *generator)
	// apply sends the requests, checks the responses and updates the model.
	apply(r *run)
}

// basicOperations lists the operations on a single cluster. A seed enables a kind with the probability `enabled`, and picks among the enabled kinds by
// weight. Leaving kinds out (swarm testing) reaches states that a uniform mix would repair or never build up.
var basicOperations = []operationKind{
	{prototype: &produce{}, enabled: 0.8, weight: 6},
	{prototype: &produceIdempotent{}, enabled: 0.5, weight: 5},
	{prototype: &resend{}, enabled: 0.5, weight: 2},
	{prototype: &expireProducers{}, enabled: 0.25, weight: 1},

	{prototype: &transact{}, enabled: 0.85, weight: 12},
	{prototype: &endTransaction{}, enabled: 0.7, weight: 3},
	{prototype: &fence{}, enabled: 0.5, weight: 2},
	{prototype: &abandonTransaction{}, enabled: 0.3, weight: 1},

	{prototype: &deleteRecords{}, enabled: 0.7, weight: 7},
	{prototype: &applyRetention{}, enabled: 0.3, weight: 2},
	{prototype: &compact{}, enabled: 0.6, weight: 4},
	{prototype: &fillWAL{}, enabled: 0.4, weight: 2},

	{prototype: &createTopic{}, enabled: 0.25, weight: 1},
	{prototype: &deleteTopic{}, enabled: 0.15, weight: 1},
	{prototype: &addPartition{}, enabled: 0.25, weight: 1},
	{prototype: &alterConfig{}, enabled: 0.5, weight: 2},

	{prototype: &reassign{}, enabled: 0.5, weight: 3},
	{prototype: &cancelReassignment{}, enabled: 0.2, weight: 1},
	{prototype: &moveLogDir{}, enabled: 0.4, weight: 3},
	{prototype: &elect{}, enabled: 0.6, weight: 3},

	{prototype: &stopNode{}, enabled: 0.6, weight: 3},
	{prototype: &wipeNode{}, enabled: 0.3, weight: 1},
	{prototype: &startNode{}, enabled: 0.5, weight: 2},
	{prototype: &bounceNodes{}, enabled: 0.4, weight: 2},

	{prototype: &commitClassic{}, enabled: 0.3, weight: 2},
	{prototype: &commitConsumer{}, enabled: 0.3, weight: 2},
	{prototype: &commitTransactional{}, enabled: 0.3, weight: 2},
	{prototype: &consumeShared{}, enabled: 0.3, weight: 3},

	{prototype: &consume{}, enabled: 0.8, weight: 4},
}

// recoveryOperations need an object store or a second cluster. Most take seconds, so a plan gets only a few.
var recoveryOperations = append([]operationKind{
	{prototype: &setTiering{}, enabled: 0.6, weight: 4},
	{prototype: &offload{}, enabled: 0.7, weight: 6},
	{prototype: &storeOutage{}, enabled: 0.5, weight: 3},
	{prototype: &emptyStore{}, enabled: 0.3, weight: 1},
	{prototype: &startClone{}, enabled: 0.3, weight: 2},

	{prototype: &startLink{}, enabled: 0.3, weight: 3},
	{prototype: &pauseLink{}, enabled: 0.5, weight: 1},
	{prototype: &switchLink{}, enabled: 0.25, weight: 2},
	{prototype: &failOver{}, enabled: 0.3, weight: 2},
}, backupOperations...)

// backupOperations switch backups on for the whole plan.
var backupOperations = []operationKind{
	{prototype: &markRestorePoint{}, enabled: 0.6, weight: 3},
	{prototype: &restore{}, enabled: 0.5, weight: 2},
	{prototype: &restoreTwice{}, enabled: 0.25, weight: 1},
	{prototype: &restoreNode{}, enabled: 0.25, weight: 2},
	{prototype: &drill{}, enabled: 0.4, weight: 2},
	{prototype: &rehearseSwitch{}, enabled: 0.15, weight: 1}, // backups keep the objects of the rehearsal's topics
}

// diskOperations wait for the stall timeout and for a probation that grows with each stall, so a plan gets only a few.
var diskOperations = []operationKind{{prototype: &hangDisk{}}}

// flushOperations restart every node twice, so a plan gets only one.
var flushOperations = []operationKind{{prototype: &mixFlushPolicies{}}}

// snapshotOperations are inserted in this order, so that a rollback has a snapshot.
var snapshotOperations = []operationKind{{prototype: &snapshotNode{}}, {prototype: &rollBackNode{}}, {prototype: &cloneNode{}}}

// delayOperations wait for their delays, so a plan gets only a few.
var delayOperations = []operationKind{{prototype: &delayDelivery{}}, {prototype: &releaseShared{}}}

// icebergOperations give all clusters of the plan a warehouse.
var icebergOperations = []operationKind{{prototype: &setIceberg{}}}

// disklessOperations are for plans that begin with useDiskless.
var disklessOperations = []operationKind{
	{prototype: &useGateway{}, enabled: 0.7, weight: 3},
	{prototype: &interruptUpload{}, enabled: 0.9, weight: 5},
	{prototype: &collectGarbage{}, enabled: 0.6, weight: 1},
	{prototype: &switchDiskless{}, enabled: 0.7, weight: 5},
	{prototype: &cutOffStore{}, enabled: 0.5, weight: 1},
	{prototype: &unmountVolume{}, enabled: 0.4, weight: 1},
	{prototype: &electStaleInOutage{}, enabled: 0.4, weight: 1},
	{prototype: &storeOutage{}, enabled: 0.7, weight: 3},
}

// livenessOperations follow the other operations of a plan. Each is a liveness phase: see liveness_test.go.
var livenessOperations = []operationKind{
	{prototype: &cutLinks{}, enabled: 1, weight: 5},
	{prototype: &loseQuorum{}, enabled: 1, weight: 3},
	{prototype: &addLatency{}, enabled: 1, weight: 1},
	{prototype: &slowDisk{}, enabled: 1, weight: 1},
	{prototype: &powerOffNode{}, enabled: 1, weight: 1},
	{prototype: &powerOffCluster{}, enabled: 1, weight: 5},
}

// lateOperations deliver requests between nodes after their senders have given up.
var lateOperations = []operationKind{
	{prototype: &delayRequests{}, enabled: 0.8, weight: 4},
	{prototype: &delayMarker{}, enabled: 0.6, weight: 1},
	{prototype: &delayCommand{}, enabled: 0.5, weight: 1},
}

var (
	rejectionOperations = []operationKind{{prototype: &rejectConnections{}, enabled: 1, weight: 1}}
	directoryOperations = []operationKind{{prototype: &failDirectory{}, enabled: 1, weight: 1}}
)

// hostOperations need the relay between the nodes, and access to their disks.
var hostOperations = slices.Concat(livenessOperations, lateOperations, rejectionOperations, directoryOperations)

var allOperations = slices.Concat(basicOperations, recoveryOperations, diskOperations, snapshotOperations, delayOperations, icebergOperations,
	flushOperations, uncleanOperations, disklessOperations, hostOperations,
	[]operationKind{{prototype: &dedicateControllers{}}, {prototype: &useDiskless{}}})

type operationKind struct {
	prototype operation
	enabled   float64
	weight    int
}
