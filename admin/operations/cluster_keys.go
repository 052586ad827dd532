package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/extension/keyrefresh"
)

// RefreshKeys makes every node fetch the signing keys of its token issuers. Unless all have succeeded, it returns an error with the result.
func RefreshKeys(ctx context.Context, t Target) (*RefreshedKeys, error) {
	client, done, err := t.open(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	var result RefreshedKeys
	if err := extension.RefreshKeys.Do(ctx, client, keyrefresh.Request{}, &result); err != nil {
		return nil, fmt.Errorf("refresh keys: %w", err)
	}
	return &result, result.check()
}

// RefreshedKeys is the result of RefreshKeys.
type RefreshedKeys keyrefresh.Result

func (r *RefreshedKeys) check() error {
	var failed []int32
	issuers := 0
	for _, node := range r.Nodes {
		issuers += len(node.Issuers)
		if node.Error != "" || slices.ContainsFunc(node.Issuers, func(i keyrefresh.Issuer) bool { return i.Error != "" }) {
			failed = append(failed, node.ID)
		}
	}
	switch {
	case len(failed) > 0:
		return fmt.Errorf("the refresh failed at nodes %v, which may still accept a withdrawn key: remove the cause and repeat it", failed)
	case issuers == 0:
		return errors.New("no node has a token issuer")
	}
	return nil
}
