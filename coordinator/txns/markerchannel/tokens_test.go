package markerchannel

import (
	"slices"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/coordinator/txns"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// lastInput is a coordinator that stores its input.
type lastInput struct{ input any }

func (l *lastInput) Submit(_ int32, input any, _ func(any, error))          { l.input = input }
func (l *lastInput) SubmitContinued(_ int32, input any, _ func(any, error)) { l.input = input }
func (*lastInput) AppendMarker(int32, partition.Marker, func(error))        {}

func TestVerificationCarriesTokensToARemoteCoordinator(t *testing.T) {
	coordinator := &lastInput{}
	image := imageOf(t, kafkaproto.TransactionsTopic, 1)
	c := &Courier{Image: func() *controller.Image { return image }, Transactions: coordinator}
	v := verification{txn: transaction{id: "mover"}, partitions: []pendingPartition{
		{at: machine.Place{Topic: "a"}, token: 11}, {at: machine.Place{Topic: "a", Partition: 1}, token: 12}, {at: machine.Place{Topic: "b"}, token: 13},
	}}
	entry := v.entry()
	c.AddPartitions(&entry, firstInterBrokerVersion, nil)
	if got := coordinator.input.(txns.VerifyPartitions).Tokens; !slices.Equal(got, []uint64{11, 12, 13}) {
		t.Errorf("the coordinator got the tokens %v", got)
	}
}
