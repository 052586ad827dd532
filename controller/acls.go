package controller

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// CreateACLs is Kafka's CreateAcls request. The result is []CreateACLResult, in the order of ACLs. Creating an existing
// ACL is not an error. IDs are random, and the quorum fills them in (Randomized). The whole command fails with
// POLICY_VIOLATION if it would add more than 10,000 ACLs.
type CreateACLs struct {
	ACLs []security.ACL
	IDs  [][16]byte // one for each ACL
}

// CreateACLResult is the result for one ACL.
type CreateACLResult struct{ Err error }

// DeleteACLs deletes the ACLs that match the filters. The result is []DeleteACLsResult, in the order of Filters. An ACL
// that matches several filters is in the result of each. The whole command fails with INVALID_REQUEST if it would
// delete more than 10,000 ACLs.
type DeleteACLs struct{ Filters []security.Filter }

// DeleteACLsResult is the result for one filter.
type DeleteACLsResult struct {
	Deleted []security.ACL
	Err     error
}

// ACLAdded adds an ACL with a new ID.
type ACLAdded struct {
	ID  [16]byte
	ACL security.ACL
}

// ACLRemoved removes an ACL.
type ACLRemoved struct{ ID [16]byte }

func (CreateACLs) command() {}
func (DeleteACLs) command() {}

func (*ACLAdded) kind() eventKind   { return kindACLAdded }
func (*ACLRemoved) kind() eventKind { return kindACLRemoved }

func (e *ACLAdded) code(c *coder) {
	c.uuid(&e.ID)
	codeACL(c, &e.ACL)
}

func (e *ACLRemoved) code(c *coder) { c.uuid(&e.ID) }

// cidrACLLevel is the first level of metadata.version (4.4-IV1) at which the host of an ACL may be a CIDR range.
const cidrACLLevel = 32

// Rules returns the ACLs of the cluster. They are immutable.
func (img *Image) Rules() *security.Rules { return img.rules }

// Randomize fills in the IDs.
func (c CreateACLs) Randomize(read func([]byte)) Command {
	if len(c.IDs) < len(c.ACLs) {
		c.IDs = make([][16]byte, len(c.ACLs))
		for i := range c.IDs {
			read(c.IDs[i][:])
			c.IDs[i] = toUUID(c.IDs[i])
		}
	}
	return c
}

func (d *decision) createACLs(c CreateACLs) ([]CreateACLResult, error) {
	if len(c.IDs) < len(c.ACLs) {
		return nil, fmt.Errorf("controller: %d ids for %d ACLs", len(c.IDs), len(c.ACLs))
	}
	results := make([]CreateACLResult, len(c.ACLs))
	rules := d.img.rules
	for i := range c.ACLs {
		a := &c.ACLs[i]
		if results[i].Err = d.checkACL(a); results[i].Err != nil || rules.Has(a) {
			continue
		}
		rules = rules.With(a)
		d.emit(&ACLAdded{ID: c.IDs[i], ACL: *a})
	}
	if len(d.events) > maxEventsPerRequest {
		return nil, errTooManyChanges
	}
	return results, nil
}

func (d *decision) checkACL(a *security.ACL) error {
	if strings.Contains(a.Host, "/") && d.img.features[MetadataVersion] < cidrACLLevel {
		return kafkaproto.ErrUnsupportedVersion.With("CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher.")
	}
	if err := CheckGroupACL(a, d.img.features[StreambusVersion]); err != nil {
		return err
	}
	return a.Validate()
}

// GroupACLLevel is the first level of streambus.version at which all nodes enforce ACLs for group principals.
const GroupACLLevel = 5

// CheckGroupACL rejects a DENY for a group while a node may ignore it. An ignored ALLOW grants nothing, so it is accepted.
func CheckGroupACL(a *security.ACL, level int16) error {
	if level < GroupACLLevel && a.Permission == kmsg.ACLPermissionTypeDeny && strings.HasPrefix(a.Principal, security.GroupType+":") {
		return kafkaproto.ErrUnsupportedVersion.With("Older nodes would ignore a DENY for a group. Upgrade all nodes, then run: streambus feature upgrade %s=%d",
			StreambusVersion, GroupACLLevel)
	}
	return nil
}

func (d *decision) deleteACLs(c DeleteACLs) ([]DeleteACLsResult, error) {
	results, removed := make([]DeleteACLsResult, len(c.Filters)), map[[16]byte]bool{}
	for i := range c.Filters {
		f := &c.Filters[i]
		if results[i].Err = f.Validate(); results[i].Err != nil {
			continue
		}
		for key, a := range d.img.acls.Scan {
			if !f.Matches(a) {
				continue
			}
			results[i].Deleted = append(results[i].Deleted, *a)
			if id := [16]byte([]byte(key)); !removed[id] {
				removed[id] = true
				d.emit(&ACLRemoved{ID: id})
			}
		}
	}
	if len(removed) > maxEventsPerRequest {
		return nil, kafkaproto.ErrInvalidRequest.With("Cannot remove more than %d acls in a single delete operation.", maxEventsPerRequest)
	}
	return results, nil
}

func (b *builder) addACL(e *ACLAdded) error {
	if _, ok := b.img.acls.Get(string(e.ID[:])); ok || b.img.rules.Has(&e.ACL) {
		return fmt.Errorf("%w: ACL %x exists", ErrMisfit, e.ID)
	}
	b.img.acls.Set(string(e.ID[:]), &e.ACL)
	b.img.rules = b.img.rules.With(&e.ACL)
	return nil
}

func (b *builder) removeACL(e *ACLRemoved) error {
	a, ok := b.img.acls.Delete(string(e.ID[:]))
	if !ok {
		return fmt.Errorf("%w: no ACL %x", ErrMisfit, e.ID)
	}
	b.img.rules = b.img.rules.Without(a)
	return nil
}
