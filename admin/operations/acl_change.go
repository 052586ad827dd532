package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxACLs is how many ACLs one request changes. Kafka accepts up to 10,000.
const maxACLs = 1000

// AddACLs adds the ACLs of a selection that do not exist yet (CreateAcls, key 30). If some fail, it returns the others and an error that
// joins the reasons.
func AddACLs(ctx context.Context, t Target, s ACLSelection) (ACLChanges, error) {
	wanted, err := s.Complete()
	if err != nil {
		return nil, err
	}
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	existing, err := findACLs(ctx, t.requestor(client), wanted)
	if err != nil {
		return nil, err
	}
	changes := ACLChanges{}
	var missing []ACL
	for _, a := range wanted {
		if slices.Contains(existing, a) {
			changes = append(changes, ACLChange{a, "existed"})
		} else {
			missing = append(missing, a)
		}
	}
	if err := aclProblems(missing).Err(); err != nil && !s.Force {
		return nil, err
	}
	var errs []error
	for chunk := range slices.Chunk(missing, maxACLs) {
		added, err := createACLs(ctx, t.requestor(client), chunk)
		changes, errs = append(changes, added...), append(errs, err)
	}
	slices.SortFunc(changes, func(a, b ACLChange) int { return compareACLs(a.ACL, b.ACL) })
	return changes, errors.Join(errs...)
}

func createACLs(ctx context.Context, client requestor, list []ACL) (ACLChanges, error) {
	req := kmsg.NewPtrCreateACLsRequest()
	for _, a := range list {
		c := kmsg.NewCreateACLsRequestCreation()
		c.ResourceType, _ = kmsg.ParseACLResourceType(a.ResourceType)
		c.ResourcePatternType, _ = kmsg.ParseACLResourcePatternType(a.PatternType)
		c.PermissionType, _ = kmsg.ParseACLPermissionType(a.Permission)
		c.ResourceName, c.Principal, c.Host, c.Operation = a.ResourceName, a.Principal, a.Host, operationCode(a.Operation)
		req.Creations = append(req.Creations, c)
	}
	resp, err := req.RequestWith(ctx, client)
	if err == nil && len(resp.Results) != len(list) {
		err = errors.New("the broker's response is incomplete")
	}
	if err != nil {
		return nil, fmt.Errorf("add ACLs: %w", err)
	}
	var added ACLChanges
	var errs []error
	for i, a := range list {
		if err := kafkaError(resp.Results[i].ErrorCode, resp.Results[i].ErrorMessage); err != nil {
			errs = append(errs, fmt.Errorf("add ACL of %s for %s %s: %w", a.Principal, a.ResourceType, a.ResourceName, err))
			continue
		}
		added = append(added, ACLChange{a, "added"})
	}
	return added, errors.Join(errs...)
}

// RemoveACLsOptions selects the ACLs to remove.
type RemoveACLsOptions struct {
	Selection ACLSelection
	DryRun    bool                // find them and remove nothing
	Confirm   func(ACLList) error // receives the matching ACLs; an error aborts the removal. nil: no confirmation
	// Exact makes spaces around a name part of it. Otherwise they are ignored, as by kafka-acls.
	Exact bool
}

// RemoveACLs removes the ACLs that a selection matches (DeleteAcls, key 31). It removes those that it has shown to Confirm, even if the
// selection matches more by then. If some fail, it returns the others and an error that joins the reasons.
func RemoveACLs(ctx context.Context, t Target, o RemoveACLsOptions) (ACLChanges, error) {
	if err := o.Selection.checkHosts(); err != nil {
		return nil, err
	}
	o.Selection.exact = o.Exact
	selection, err := o.Selection.combinations()
	if err != nil {
		return nil, err
	}
	if len(selection) == 1 && selection[0] == (ACL{}) {
		return nil, Usagef("specify which ACLs to remove by resource, principal, host or operation")
	}
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, err
	}
	defer done()
	found, err := func() (ACLList, error) {
		ctx, cancel := context.WithTimeout(ctx, t.timeout())
		defer cancel()
		return findACLs(ctx, t.requestor(client), selection)
	}()
	if err != nil {
		return nil, err
	}
	if err := checkPaddedNames(selection, found); err != nil && o.Exact {
		return nil, err
	}
	changes := ACLChanges{}
	if o.DryRun {
		for _, a := range found {
			changes = append(changes, ACLChange{a, "selected"})
		}
		return changes, nil
	}
	if len(found) > 0 && o.Confirm != nil {
		if err := o.Confirm(found); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	var errs []error
	for chunk := range slices.Chunk(found, maxACLs) {
		removed, err := deleteACLs(ctx, t.requestor(client), chunk)
		changes, errs = append(changes, removed...), append(errs, err)
	}
	return changes, errors.Join(errs...)
}

// checkPaddedNames fails if a name with spaces around it has matched nothing. A stray space must not silently leave access in place.
func checkPaddedNames(selection, found []ACL) error {
	matched := map[string]bool{}
	for _, a := range found {
		matched[a.ResourceName] = true
		matched[a.Principal] = true
		matched[a.Host] = true
	}
	for _, a := range selection {
		for _, name := range []string{a.ResourceName, a.Principal, a.Host} {
			if (name != strings.TrimSpace(name) || strings.HasPrefix(name, "User: ")) && !matched[name] {
				return Usagef("nothing was removed: no selected ACL has the name %q, whose spaces are part of it", name)
			}
		}
	}
	return nil
}

func deleteACLs(ctx context.Context, client requestor, list []ACL) (ACLChanges, error) {
	req := kmsg.NewPtrDeleteACLsRequest()
	for _, a := range list {
		f := kmsg.NewDeleteACLsRequestFilter()
		f.ResourceType, _ = kmsg.ParseACLResourceType(a.ResourceType)
		f.ResourcePatternType, _ = kmsg.ParseACLResourcePatternType(a.PatternType)
		f.PermissionType, _ = kmsg.ParseACLPermissionType(a.Permission)
		f.ResourceName, f.Principal, f.Host, f.Operation = &a.ResourceName, &a.Principal, &a.Host, operationCode(a.Operation)
		req.Filters = append(req.Filters, f)
	}
	resp, err := req.RequestWith(ctx, client)
	if err == nil && len(resp.Results) != len(list) {
		err = errors.New("the broker's response is incomplete")
	}
	if err != nil {
		return nil, fmt.Errorf("remove ACLs: %w", err)
	}
	var removed ACLChanges
	var errs []error
	for i, a := range list {
		r := &resp.Results[i]
		err := kafkaError(r.ErrorCode, r.ErrorMessage)
		for _, m := range r.MatchingACLs { // empty if another client has removed it concurrently
			err = errors.Join(err, kafkaError(m.ErrorCode, m.ErrorMessage))
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("remove ACL of %s for %s %s: %w", a.Principal, a.ResourceType, a.ResourceName, err))
			continue
		}
		removed = append(removed, ACLChange{a, "removed"})
	}
	return removed, errors.Join(errs...)
}
