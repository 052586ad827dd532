package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/streambus/streambus/balance"
)

// Balance moves replicas so that each broker has its share, no two replicas of a partition are on a rack where that can be, and nothing is on
// drained brokers. It makes one plan and carries it out. The error names the replicas that should go and can't.
func Balance(ctx context.Context, t Target, o MoveOptions) (MoveList, error) {
	admin, client, done, err := t.adminClient(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	short, cancel := context.WithTimeout(Fresh(ctx), t.timeout())
	defer cancel()
	c, err := placement(short, admin, client)
	if err != nil {
		return nil, prefixed("balance the cluster", err)
	}
	plan, stuck := balance.Plan(c, balance.Even)
	var errs []error
	for _, s := range stuck {
		errs = append(errs, fmt.Errorf("%s:%d stays on broker %d: %s", s.Topic, s.Partition, s.Broker, s.Reason))
	}
	list := moveList(plan)
	if !o.DryRun {
		run := mover{o: o, admin: admin, client: client, timeout: t.timeout(), list: list}
		errs = append(errs, run.run(ctx))
	}
	return list, errors.Join(errs...)
}
