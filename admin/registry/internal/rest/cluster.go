package rest

import (
	"context"

	"github.com/streambus/streambus/admin/registry/internal/state"
	"github.com/streambus/streambus/admin/registry/internal/store"
	"github.com/streambus/streambus/controller/topicconfig"
)

func root(*call) (any, error) { return struct{}{}, nil }

func getClusterID(c *call) (any, error) {
	clusters := map[string]string{"kafka-cluster": c.o.ClusterID, "schema-registry-cluster": "schema-registry"}
	return map[string]any{"scope": map[string]any{"path": []string{}, "clusters": clusters}}, nil
}

func getServerVersion(c *call) (any, error) {
	return map[string]string{"version": c.o.Version, "commitId": ""}, nil
}

func getOwner(c *call) (any, error) {
	if err := c.access.Require(state.Describe, ""); err != nil {
		return nil, err
	}
	return current(func(c *call, v state.View) (any, error) {
		ownership, err := c.o.Store.Ownership(v.Ctx)
		return struct {
			store.Ownership
			Skipped int      `json:"skippedRecords"`
			Invalid []string `json:"invalidSchemas,omitempty"`
		}{ownership, v.Skipped(), v.DescribeInvalid()}, err
	})(c)
}

func adopt(c *call) (any, error) {
	if p := onCluster(state.Describe); !c.access.has(p) { // without it, the list of groups would be incomplete
		return nil, c.access.deny(p)
	}
	return c.changeOwner(store.BuiltIn, func(ctx context.Context) error {
		groups, err := c.server.Groups(ctx)
		if err != nil {
			return state.StoreFailed.With("Cannot check whether another registry is running: %v", err)
		}
		for _, g := range groups {
			if topicconfig.IsRunningRegistry(g.ProtocolType, g.GroupState) {
				return state.NotPermitted.With("Another registry is running: group %q has members. Stop it, then try again.", g.Group)
			}
		}
		return c.o.Store.Adopt(ctx, c.flag("force"), func(image *state.Image) []string { return c.view(ctx, image).DescribeInvalid() })
	})
}

func release(c *call) (any, error) { return c.changeOwner(store.External, c.o.Store.Release) }

func (c *call) changeOwner(to store.Owner, apply func(context.Context) error) (any, error) {
	if err := c.access.Require(state.AlterConfigs, ""); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(c.request.Context(), requestTimeout)
	defer cancel()
	err := apply(ctx)
	c.access.auditChange("TOPIC:"+topicconfig.Topic, topicconfig.OwnerKey+"="+string(to), err)
	if err != nil {
		return nil, err
	}
	return getOwner(c)
}
