package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/cmd/streambus/internal/kube"
	"github.com/streambus/streambus/internal/health"
)

// The checks that the chart's preflight.skipChecks can name, besides config.
const (
	compatibilityCheck = "compatibility"
	healthCheck        = "health"
)

const (
	// rolloutWait is how long the preflight waits for a degraded cluster, for example for the last pod of the previous rollout.
	rolloutWait = 20 * time.Second
	// preflightRequestTimeout keeps the preflight within Helm's timeout if the cluster does not respond.
	preflightRequestTimeout = 15 * time.Second
)

// checkUpgrade compares the StatefulSets that the chart has rendered, that of the brokers first, with the deployed ones.
func checkUpgrade(ctx context.Context, client *kube.Client, target operations.Target, skip []string, say func(string)) error {
	var wanted []*kube.StatefulSet
	if err := json.Unmarshal([]byte(os.Getenv("RELEASE_STATEFULSETS")), &wanted); err != nil || len(wanted) == 0 {
		return errors.Join(errors.New("RELEASE_STATEFULSETS must be a JSON list of StatefulSets"), err)
	}
	if err := client.CheckNames(ctx, wanted); err != nil {
		return err
	}
	upgrades, err := readUpgrades(ctx, client, wanted)
	if err != nil || len(upgrades) == 0 {
		return err
	}
	brokers := upgrades[0]
	if err := checkSize(ctx, target, brokers); err != nil {
		return err
	}
	if !slices.Contains(skip, compatibilityCheck) {
		errs := []error{brokers.CheckPeers()}
		for _, u := range upgrades {
			errs = append(errs, u.CheckStorage(), u.CheckLogDirs())
		}
		if err := errors.Join(errs...); err != nil {
			return err
		}
	}
	target.Timeout = min(target.Timeout, preflightRequestTimeout)
	if !slices.Contains(skip, healthCheck) {
		if err := awaitSafeRollout(ctx, client, target, wanted); err != nil {
			return err
		}
	}
	if brokers.Serving() {
		warnOfIgnoredValues(ctx, client, target, brokers.Deployed, say)
	}
	for _, u := range upgrades {
		if err := client.PrepareOnDelete(ctx, u); err != nil {
			return err
		}
	}
	return nil
}

// readUpgrades omits the StatefulSets that are not deployed yet.
func readUpgrades(ctx context.Context, client *kube.Client, wanted []*kube.StatefulSet) (upgrades []*kube.Upgrade, _ error) {
	for _, set := range wanted {
		u, err := client.ReadUpgrade(ctx, set)
		if err != nil {
			return nil, err
		}
		if u.Deployed != nil {
			upgrades = append(upgrades, u)
		}
	}
	return upgrades, nil
}

func checkSize(ctx context.Context, target operations.Target, u *kube.Upgrade) error {
	deployed, err := u.Deployed.Size()
	if err != nil {
		return err
	}
	wanted, err := u.Wanted.Size()
	if err != nil {
		return err
	}
	if err := u.CheckVoterAddresses(); err != nil && wanted.Voters == deployed.Voters { // checkScale explains another number of voters
		return err
	}
	return checkScale(ctx, target, deployed, wanted)
}

// awaitSafeRollout returns the last refusal if the rollout has not become safe within rolloutWait.
func awaitSafeRollout(ctx context.Context, client *kube.Client, target operations.Target, wanted []*kube.StatefulSet) error {
	restartCheck := func(node int32) (*health.Restart, error) {
		// No wait would give a replica to a topic that has only one.
		result, err := operations.CheckRestart(ctx, target, node, []string{"no_redundancy"})
		return (*health.Restart)(result), err
	}
	for deadline := time.Now().Add(rolloutWait); ; {
		upgrades, err := readUpgrades(ctx, client, wanted)
		for _, u := range upgrades {
			err = errors.Join(err, u.CheckRollout(restartCheck))
		}
		if err == nil || time.Now().After(deadline) {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		case <-time.After(2 * time.Second):
		}
	}
}
