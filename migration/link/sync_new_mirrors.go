package link

// A mirror is not created before the source's ACLs that restrict access to it, because its records would be open meanwhile.

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/security"
)

var errMirrorsWait = errors.New("new mirrors wait for the source's ACLs that restrict them: resolve the link's other problems")

// applyTopicsAndACLs applies a plan, and calls acls, which gives this cluster the source's ACLs. Only the mirrors that need those wait for it.
func (s *source) applyTopicsAndACLs(ctx context.Context, p *plan, acls func(context.Context, []controller.MirrorTopic) error) error {
	topicsErr := s.applyTopics(ctx, p)
	aclsErr := acls(ctx, p.topics)
	if errors.Is(topicsErr, errMirrorsWait) {
		topicsErr = s.applyTopics(ctx, p)
	}
	return errors.Join(topicsErr, aclsErr)
}

// mirrorProtectedTopics is mirrorTopics without the new mirrors that lack a restriction. It reports them with errMirrorsWait.
func (s *source) mirrorProtectedTopics(ctx context.Context, topics []controller.MirrorTopic) error {
	image := s.Quorum.Image()
	isNew := func(m controller.MirrorTopic) bool {
		t, exists := image.TopicByID(m.ID)
		return !exists || t.MirroredBy() == ""
	}
	if !s.enforcesACLs() || !slices.ContainsFunc(topics, isNew) {
		return s.mirrorTopics(ctx, topics)
	}
	isOpen := s.openTopics(ctx, topics)
	var ready []controller.MirrorTopic
	var waiting []string
	for _, m := range topics {
		if isNew(m) && isOpen(m.Name) {
			waiting = append(waiting, m.Name)
		} else {
			ready = append(ready, m)
		}
	}
	err := s.mirrorTopics(ctx, ready)
	if len(waiting) > 0 {
		err = errors.Join(fmt.Errorf("%w (%s)", errMirrorsWait, summary(firstLines(waiting))), err)
	}
	return err
}

// openTopics returns a function that reports whether a planned mirror may lack a restriction of the source.
func (s *source) openTopics(ctx context.Context, planned []controller.MirrorTopic) func(topic string) bool {
	acls, err := s.readACLs(ctx, planned) // syncRules reports the error
	rules, allowsByDefault := s.Quorum.Image().Rules(), s.Config.Bool("allow.everyone.if.no.acl.found")
	if err != nil {
		return accessibleTopics(rules, allowsByDefault)
	}
	return missingRestrictions(acls, rules, allowsByDefault)
}

// accessibleTopics returns a function that reports whether the rules may give any client access to a topic.
func accessibleTopics(rules *security.Rules, allowsByDefault bool) func(topic string) bool {
	var allows []security.ACL
	for a := range rules.All() {
		if a.Permission == kmsg.ACLPermissionTypeAllow {
			allows = append(allows, *a)
		}
	}
	isAllowed := topicsOf(allows)
	return func(topic string) bool { return allowsByDefault || isAllowed(topic) }
}

// missingRestrictions returns a function that reports whether one of acls restricts a topic, and is not among the rules.
func missingRestrictions(acls []security.ACL, rules *security.Rules, allowsByDefault bool) func(topic string) bool {
	return topicsOf(slices.DeleteFunc(slices.Clone(acls), func(a security.ACL) bool { return !restricts(&a, allowsByDefault) || rules.Has(&a) }))
}

// topicsOf returns a function that reports whether one of the ACLs applies to a topic.
func topicsOf(acls []security.ACL) func(topic string) bool {
	of := aclsByTopic(acls)
	return func(topic string) bool { return len(of(topic)) > 0 }
}

// aclsByTopic returns a function that returns the ACLs that apply to a topic.
func aclsByTopic(acls []security.ACL) func(topic string) []security.ACL {
	names, prefixes := map[string][]security.ACL{}, map[string][]security.ACL{}
	for _, a := range acls {
		switch {
		case a.Resource != kmsg.ACLResourceTypeTopic:
		case a.MatchesAllNames():
			prefixes[""] = append(prefixes[""], a)
		case a.Pattern == kmsg.ACLResourcePatternTypePrefixed:
			prefixes[a.Name] = append(prefixes[a.Name], a)
		default:
			names[a.Name] = append(names[a.Name], a)
		}
	}
	return func(topic string) (found []security.ACL) {
		for end := range len(topic) + 1 {
			found = append(found, prefixes[topic[:end]]...)
		}
		return append(found, names[topic]...)
	}
}

// restricts reports whether an ACL can take access away. Any ACL ends the default of allow.everyone.if.no.acl.found for its resource.
func restricts(a *security.ACL, allowsByDefault bool) bool {
	return allowsByDefault || a.Permission == kmsg.ACLPermissionTypeDeny
}

// enforcesACLs reports whether this cluster copies the source's ACLs, and has an authorizer.
func (s *source) enforcesACLs() bool {
	return s.copies("acls") && s.Config.String("authorizer.class.name") != ""
}
