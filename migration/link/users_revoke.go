package link

// A client that logs in to a forwarding standby can write to the source. So credentials end here when the source deletes the user's.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
)

// revocationDelay is the time between two reads that must both lack a user. One broker of the source may not know a new user yet.
const revocationDelay = time.Second

// syncAuthorization is the periodic task for who may use the mirrors.
func (s *source) syncAuthorization(ctx context.Context, l *controller.Link) error {
	return errors.Join(s.checkAuthorizer(ctx, l), wrapError("cannot remove the users that the source has deleted", s.revokeDeletedUsers(ctx, l)))
}

// revokeDeletedUsers removes the credentials that were imported, or whose user the source has had, once the source lacks that user.
// Users that only this cluster has ever had stay.
func (s *source) revokeDeletedUsers(ctx context.Context, l *controller.Link) error {
	if !s.Forwarding || l.State != controller.LinkFollowing || l.Deadline != 0 { // a change of the link would cancel a switch
		return nil
	}
	deleted, err := s.findDeletedUsers(ctx, l)
	if err != nil || len(deleted) == 0 || !env.Sleep(ctx, s.Env.Clock, revocationDelay) {
		return err
	}
	l = s.following()
	if l == nil {
		return nil
	}
	again, err := s.findDeletedUsers(ctx, l)
	if err != nil {
		return err
	}
	return s.applyUsers(ctx, &usersPlan{remove: slices.DeleteFunc(deleted, func(u controller.ScramUser) bool { return !slices.Contains(again, u) })})
}

// findDeletedUsers also records the credentials whose users the source has now.
func (s *source) findDeletedUsers(ctx context.Context, l *controller.Link) (deleted []controller.ScramUser, _ error) {
	local := map[controller.ScramUser]int64{}
	for u, c := range s.Quorum.Image().ScramCredentials() {
		local[u] = hashOfCredential(u, c)
	}
	if len(local) == 0 {
		return nil, nil
	}
	atSource, err := s.readUsers(ctx)
	if err != nil || atSource == nil { // nil: the source has no such API
		return nil, err
	}
	known := storedOf(l).Progress
	var shared []int64
	for u, hash := range local {
		_, exists := atSource[u]
		_, imported := slices.BinarySearch(known.Users.Hashes, hash)
		_, existed := slices.BinarySearch(known.SharedUsers, hash)
		if exists || existed {
			shared = append(shared, hash)
		}
		if !exists && (imported || existed) {
			deleted = append(deleted, u)
		}
	}
	shared = sortedSet(shared)
	if slices.Equal(shared, known.SharedUsers) {
		return deleted, nil
	}
	return deleted, s.updateProgress(ctx, func(next *progress) { next.SharedUsers = shared })
}
