package resources

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/sha512"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	scramSHA256 int8 = 1
	scramSHA512 int8 = 2

	scramIterations = 4096
	// passwordInterval is how often an unchanged password is set again. The protocol cannot reveal that another tool has changed it, and each
	// write is an entry in the audit log.
	passwordInterval = time.Hour
)

type appliedPassword struct {
	digest [sha256.Size]byte
	time   time.Time
}

// setPassword derives the salt from the cluster and the user. It needs to be unique, but not secret. A random salt would give the same
// password another key, and brokers close all connections of a user whose key changes.
func (h *users) setPassword(ctx context.Context, s *session, user, password string) error {
	exists, err := hasPassword(ctx, s, user, scramSHA512)
	if err != nil {
		return err
	}
	digest := sha256.Sum256([]byte(password))
	if stored, ok := h.passwords.Load(user); ok && exists {
		if last := stored.(appliedPassword); last.digest == digest && time.Since(last.time) < passwordInterval {
			return nil
		}
	}
	h.passwords.Delete(user) // a request that fails may still take effect
	salt := sha256.Sum256([]byte(s.clusterID + "\x00" + user))
	salted, err := pbkdf2.Key(sha512.New, password, salt[:], scramIterations, sha512.Size)
	if err != nil {
		return err
	}
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	req.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
		{Name: user, Mechanism: scramSHA512, Iterations: scramIterations, Salt: salt[:], SaltedPassword: salted},
	}
	resp, err := req.RequestWith(ctx, s)
	if err != nil {
		return err
	}
	if err := kafkaError("set the password", resp.Results[0].ErrorCode, resp.Results[0].ErrorMessage); err != nil {
		return err
	}
	h.passwords.Store(user, appliedPassword{digest, time.Now()})
	return nil
}

func (h *users) removePassword(ctx context.Context, s *session, user string, mechanism int8) error {
	h.passwords.Delete(user)
	if exists, err := hasPassword(ctx, s, user, mechanism); err != nil || !exists {
		return err
	}
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	req.Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: user, Mechanism: mechanism}}
	resp, err := req.RequestWith(ctx, s)
	if err != nil || resp.Results[0].ErrorCode == kerr.ResourceNotFound.Code {
		return err
	}
	return kafkaError("remove the password", resp.Results[0].ErrorCode, resp.Results[0].ErrorMessage)
}

func hasPassword(ctx context.Context, s *session, user string, mechanism int8) (bool, error) {
	req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	req.Users = []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: user}}
	resp, err := req.RequestWith(ctx, s)
	if err != nil {
		return false, err
	}
	if err := kafkaError("describe the user", resp.ErrorCode, resp.ErrorMessage); err != nil {
		return false, err
	}
	result := resp.Results[0]
	if result.ErrorCode == kerr.ResourceNotFound.Code {
		return false, nil
	}
	exists := slices.ContainsFunc(result.CredentialInfos, func(c kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo) bool {
		return c.Mechanism == mechanism
	})
	return exists, kafkaError("describe the user", result.ErrorCode, result.ErrorMessage)
}
