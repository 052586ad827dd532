package operations

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/health"
)

// HealthReport is the result of all health checks; see docs/health.md.
type HealthReport health.Report

// RestartCheck reports whether a node has caught up and can stop.
type RestartCheck health.Restart

// CheckHealth runs all health checks but those in o.Ignore. With Apache Kafka or an older release it checks what the metadata shows, and reports
// the rest as unknown.
func CheckHealth(ctx context.Context, t Target, o health.Options) (*HealthReport, error) {
	if err := health.ValidateNames(health.ClusterChecks, o.Ignore); err != nil {
		return nil, &UsageError{err}
	}
	report, err := requestHealth(ctx, t, health.Request{Ignore: o.Ignore, Groups: o.Groups}, func(c *health.Cluster) (*health.Report, error) {
		return health.Evaluate(c, o), nil
	})
	if err != nil {
		return nil, fmt.Errorf("check health: %w", err)
	}
	return (*HealthReport)(report), nil
}

// CheckRestart runs the rolling-restart checks for a node, but those in ignore.
func CheckRestart(ctx context.Context, t Target, node int32, ignore []string) (*RestartCheck, error) {
	if err := health.ValidateNames(health.RestartChecks, ignore); err != nil {
		return nil, &UsageError{err}
	}
	result, err := requestHealth(ctx, t, health.Request{Ignore: ignore, Restart: &node}, func(c *health.Cluster) (*health.Restart, error) {
		return health.CheckRestart(c, node, health.Options{Ignore: ignore})
	})
	if err != nil {
		return nil, fmt.Errorf("check restart: %w", err)
	}
	return (*RestartCheck)(result), nil
}

// requestHealth queries all bootstrap addresses concurrently and returns the first result, so that a frozen broker costs no time. If no
// broker supports the request, evaluate gets a snapshot made with Kafka's requests; without evaluate that is an error.
func requestHealth[T any](ctx context.Context, t Target, req health.Request, evaluate func(*health.Cluster) (*T, error)) (*T, error) {
	targets, err := t.perAddress()
	if err != nil {
		return nil, err
	}
	type outcome struct {
		index  int
		result *T
		err    error
	}
	requests, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	outcomes := make(chan outcome, len(targets))
	for i, one := range targets {
		go func() {
			result := new(T)
			err := requestHealthFrom(requests, one, req, result)
			outcomes <- outcome{i, result, err}
		}()
	}
	var unsupported *Target
	errs := make([]error, len(targets))
	for range targets {
		o := <-outcomes
		if o.err == nil {
			return o.result, nil
		}
		if errors.Is(o.err, extension.Health.ErrUnsupported) {
			unsupported = &targets[o.index]
		}
		errs[o.index] = o.err
	}
	if unsupported == nil || evaluate == nil {
		return nil, healthRequestError(errs)
	}
	snapshot, err := metadataSnapshot(ctx, *unsupported)
	if err != nil {
		return nil, err
	}
	return evaluate(snapshot)
}

// healthRequestError summarizes the errors of all bootstrap addresses. The result does not depend on which failed first, because --watch
// prints every change. A broker's error is more informative than a failed connection.
func healthRequestError(errs []error) error {
	for _, err := range errs {
		if code, _ := BrokerError(err); code == kerr.ClusterAuthorizationFailed {
			return &brokerError{code, "DESCRIBE permission on the cluster is required"}
		} else if code != nil {
			return err
		}
	}
	if len(errs) > 1 {
		return fmt.Errorf("all %d bootstrap addresses failed: %w", len(errs), errs[0])
	}
	return errors.Join(errs...)
}

// perAddress returns one target for each bootstrap address.
func (t Target) perAddress() (targets []Target, _ error) {
	if t.Client != nil {
		return []Target{t}, nil
	}
	addresses, err := t.Addresses()
	for _, address := range addresses {
		t.Bootstrap = []string{address}
		targets = append(targets, t)
	}
	return targets, err
}

func requestHealthFrom(ctx context.Context, t Target, req health.Request, result any) error {
	client, done, err := t.open(ctx)
	if err != nil {
		return err
	}
	defer done()
	return extension.Health.Do(ctx, client.SeedBrokers()[0], req, result)
}
