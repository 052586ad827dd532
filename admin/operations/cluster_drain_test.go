package operations

import (
	"slices"
	"testing"

	"github.com/streambus/streambus/controller/balance"
)

func TestDrainKeepsEligibleTargets(t *testing.T) {
	brokers := []balance.Broker{{ID: 1, Drained: true}, {ID: 2}, {ID: 3}, {ID: 4, Down: true}}
	for previewed, want := range map[int32]int32{1: 2, 3: 3, 4: 2, 5: 2} {
		plan := []balance.Move{{Topic: "a", From: []int32{1}, To: []int32{2}}}
		keepTargets(plan, MoveList{{Topic: "a", From: []int32{1}, To: []int32{previewed}}}, brokers)
		if !slices.Equal(plan[0].To, []int32{want}) {
			t.Errorf("previewed broker %d: the target is %v, want %d", previewed, plan[0].To, want)
		}
	}
}
