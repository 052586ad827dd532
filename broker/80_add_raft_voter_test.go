package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/kafkaproto"
)

// recordAlterations makes the broker's quorum return result for AlterQuorum, and returns a pointer to the last such
// command.
func recordAlterations(b *testBroker, result error) *controller.AlterQuorum {
	got := &controller.AlterQuorum{}
	b.quorum.reject = func(c controller.Command) error {
		if a, ok := c.(controller.AlterQuorum); ok {
			*got = a
			return result
		}
		return nil
	}
	return got
}

func TestVoterRequestsAreValidatedBeforeSubmit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		got := recordAlterations(b, kafkaproto.ErrDuplicateVoter)
		c := b.dial()
		listeners := []kmsg.AddRaftVoterRequestListener{{Name: "CONTROLLER", Host: "a", Port: 9093}}
		for _, test := range []struct {
			name string
			req  kmsg.AddRaftVoterRequest
			want *kafkaproto.Error
		}{
			{"another cluster", kmsg.AddRaftVoterRequest{ClusterID: ptr("other"), VoterID: 4, VoterDirectoryID: [16]byte{5}, Listeners: listeners}, kafkaproto.ErrInconsistentClusterID},
			{"no id", kmsg.AddRaftVoterRequest{VoterID: -1, VoterDirectoryID: [16]byte{5}, Listeners: listeners}, kafkaproto.ErrInvalidRequest},
			{"no directory", kmsg.AddRaftVoterRequest{VoterID: 4, Listeners: listeners}, kafkaproto.ErrInvalidRequest},
			{"no listener", kmsg.AddRaftVoterRequest{VoterID: 4, VoterDirectoryID: [16]byte{5}}, kafkaproto.ErrInvalidRequest},
			{"another listener", kmsg.AddRaftVoterRequest{VoterID: 4, VoterDirectoryID: [16]byte{5}, Listeners: []kmsg.AddRaftVoterRequestListener{{Name: "PLAINTEXT"}}}, kafkaproto.ErrInvalidRequest},
		} {
			mustBeCode(t, test.name, roundTrip[*kmsg.AddRaftVoterResponse](c, &test.req).ErrorCode, test.want)
			remove := &kmsg.RemoveRaftVoterRequest{ClusterID: test.req.ClusterID, VoterID: test.req.VoterID, VoterDirectoryID: test.req.VoterDirectoryID}
			if test.req.VoterID < 0 || test.req.VoterDirectoryID == [16]byte{} || test.req.ClusterID != nil {
				mustBeCode(t, "remove: "+test.name, roundTrip[*kmsg.RemoveRaftVoterResponse](c, remove).ErrorCode, test.want)
			}
		}
		if *got != (controller.AlterQuorum{}) {
			t.Errorf("the controller was asked for %+v", *got)
		}
	})
}

func TestTheQuorumIsChangedByTheController(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		c := b.dial()
		got := recordAlterations(b, kafkaproto.ErrRequestTimedOut.With("why"))
		for version := range int16(2) {
			resp := roundTrip[*kmsg.AddRaftVoterResponse](c, &kmsg.AddRaftVoterRequest{
				Version: version, VoterID: 4, VoterDirectoryID: [16]byte{5}, Listeners: []kmsg.AddRaftVoterRequestListener{{Name: "CONTROLLER"}},
			})
			if resp.ErrorCode != kafkaproto.ErrRequestTimedOut.Num || resp.ErrorMessage == nil || *resp.ErrorMessage != "why" {
				t.Errorf("version %d: %+v", version, resp)
			}
			if want := (controller.AlterQuorum{Change: controller.AddVoter, ID: 4, Directory: [16]byte{5}}); *got != want {
				t.Errorf("version %d: %+v", version, *got)
			}
		}
		mustBeCode(t, "remove a voter", roundTrip[*kmsg.RemoveRaftVoterResponse](c, &kmsg.RemoveRaftVoterRequest{VoterID: 4, VoterDirectoryID: [16]byte{5}}).ErrorCode, kafkaproto.ErrRequestTimedOut)
		if want := (controller.AlterQuorum{Change: controller.RemoveVoter, ID: 4, Directory: [16]byte{5}}); *got != want {
			t.Errorf("%+v", *got)
		}
		mustBeCode(t, "remove a controller", roundTrip[*kmsg.UnregisterControllerResponse](c, &kmsg.UnregisterControllerRequest{ControllerID: 4}).ErrorCode, kafkaproto.ErrRequestTimedOut)
		if want := (controller.AlterQuorum{Change: controller.RemoveController, ID: 4}); *got != want {
			t.Errorf("%+v", *got)
		}
	})
}

func TestOnlyADeadBrokerIsUnregistered(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := startBroker(t)
		c := b.dial()
		unregister := func(id int32) int16 {
			return roundTrip[*kmsg.UnregisterBrokerResponse](c, &kmsg.UnregisterBrokerRequest{BrokerID: id}).ErrorCode
		}
		mustBeCode(t, "unknown", unregister(9), kafkaproto.ErrBrokerIDNotRegistered)
		result, err := b.quorum.Submit(t.Context(), controller.RegisterBroker{ID: 9, Incarnation: [16]byte{9}})
		must(t, err)
		epoch := result.(controller.RegisterBrokerResult).Epoch
		for _, change := range []controller.Command{controller.UnfenceBroker{ID: 9, Epoch: epoch}, controller.FenceBroker{ID: 9, Epoch: epoch}} {
			_, err := b.quorum.Submit(t.Context(), change)
			must(t, err)
			if _, alive := change.(controller.UnfenceBroker); alive {
				mustBeCode(t, "alive", unregister(9), kafkaproto.ErrInvalidRequest)
			}
		}
		mustBeCode(t, "dead", unregister(9), nil)
		if _, known := b.quorum.Image().Broker(9); known {
			t.Error("it is still registered")
		}
	})
}
