package rpc

import (
	"context"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/operations"
)

type configService struct{ s *Server }

// DescribeConfigs implements v1.ConfigServiceHandler.
func (configService) DescribeConfigs(ctx context.Context, req *v1.DescribeConfigsRequest) (*v1.DescribeConfigsResponse, error) {
	o := operations.DescribeConfigsOptions{Kind: req.Kind, Names: distinct(req.Names), Default: req.Default, All: req.All, Verbose: req.Verbose}
	if len(o.Names) == 0 && !o.Default {
		var err error
		if o.Names, err = operations.ConfigNames(ctx, target(ctx), req.Kind); err != nil {
			return nil, err
		}
		if len(o.Names) == 0 {
			return &v1.DescribeConfigsResponse{}, nil
		}
	}
	if len(o.Names) > maxNames {
		return nil, invalid("names: got %d, the maximum per request is %d", len(o.Names), maxNames)
	}
	list, err := operations.DescribeConfigs(ctx, target(ctx), o)
	if len(list) == 0 && err != nil {
		return nil, err
	}
	return toResponse(&v1.DescribeConfigsResponse{Errors: errorsOf(err)}, rows{"resources": list})
}

// DiffConfigs implements v1.ConfigServiceHandler.
func (configService) DiffConfigs(ctx context.Context, req *v1.DiffConfigsRequest) (*v1.DiffConfigsResponse, error) {
	left, err := operations.ParseConfigResource(req.Kind, req.Name)
	if err != nil {
		return nil, err
	}
	var right operations.ConfigResource
	if req.OtherKind != "" || req.OtherName != "" {
		kind := req.OtherKind
		if kind == "" {
			kind = req.Kind
		}
		if right, err = operations.ParseConfigResource(kind, req.OtherName); err != nil {
			return nil, err
		}
	}
	diff, err := operations.DiffConfigs(ctx, target(ctx), left, right)
	if err != nil {
		return nil, err
	}
	return toResponse(&v1.DiffConfigsResponse{}, diff)
}

// AlterConfigs implements v1.ConfigServiceHandler.
func (configService) AlterConfigs(ctx context.Context, req *v1.AlterConfigsRequest) (*v1.AlterConfigsResponse, error) {
	resource, err := operations.ParseConfigResource(req.Kind, req.Name)
	if err != nil {
		return nil, err
	}
	o := operations.AlterConfigsOptions{Resource: resource, DryRun: req.DryRun}
	for _, part := range []struct {
		op   operations.ConfigOp
		keys map[string]string
	}{{operations.ConfigSet, req.Set}, {operations.ConfigAppend, req.Append}, {operations.ConfigSubtract, req.Subtract}} {
		if err := checkKeys(string(part.op), part.keys); err != nil {
			return nil, err
		}
		changes, err := operations.ParseConfigChanges(part.op, pairs(part.keys))
		if err != nil {
			return nil, err
		}
		o.Changes = append(o.Changes, changes...)
	}
	unset, err := operations.ParseConfigChanges(operations.ConfigUnset, req.Unset)
	if err != nil {
		return nil, err
	}
	o.Changes = append(o.Changes, unset...)
	seen := map[string]bool{}
	for _, c := range o.Changes {
		if seen[c.Name] {
			return nil, invalid("property %q is given twice", c.Name)
		}
		seen[c.Name] = true
	}
	altered, err := operations.AlterConfigs(ctx, target(ctx), o)
	if err != nil {
		return nil, err
	}
	return toResponse(&v1.AlterConfigsResponse{}, altered)
}
