package resources

// Brokers accept a certificate of the clients CA only while its user has a dynamic config, whose value is the oldest accepted start of
// validity. A renewal keeps the value, so clients have time to load the new certificate. A new Secret raises it, which revokes all earlier
// certificates, as a new password would.
//
// Deleting the user removes the config. A later user of the type tls-external has no Secret that would raise the value again, so it starts from
// a second config, which records the revocation. That is stored with the brokers' copy of the CA, so it lasts as long as they trust it.

import (
	"cmp"
	"context"
	"crypto/x509"
	"os"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/streambus/streambus/deploy/operator/internal/clientca"
	"github.com/streambus/streambus/internal/text/textfile"
)

const (
	clientCAUserPrefix = "ssl.client.ca.user."
	revokedSuffix      = "/revoked"    // follows the user's name; no resource has a slash in its name
	forceRenew         = "force-renew" // an annotation of the user's Secret

	maxCommonName       = 64
	defaultValidityDays = 365
	defaultRenewalDays  = 30
	maxValidityDays     = 36500
)

// parseValidity validates the fields of the type tls, and sets their defaults.
func (u *user) parseValidity(r *resource) error {
	a := &u.Authentication
	if a.Type != typeTLS {
		if a.ValidityDays != 0 || a.RenewalDays != 0 {
			return notReady(reasonInvalidSpec, "validityDays and renewalDays need the authentication type %s.", typeTLS)
		}
		return nil
	}
	a.ValidityDays = cmp.Or(a.ValidityDays, defaultValidityDays)
	a.RenewalDays = cmp.Or(a.RenewalDays, defaultRenewalDays)
	switch {
	case a.RenewalDays < 1 || a.RenewalDays >= a.ValidityDays || a.ValidityDays > maxValidityDays:
		return notReady(reasonInvalidSpec, "renewalDays (%d) must be positive and less than validityDays (%d), which is at most %d.",
			a.RenewalDays, a.ValidityDays, maxValidityDays)
	case len(r.GetName()) > maxCommonName:
		return notReady(reasonInvalidSpec, "The name of a user with a certificate has at most %d characters.", maxCommonName)
	}
	return nil
}

func (s *session) supportsClientCA() bool {
	_, ok := s.config[clientCAConfig]
	return ok
}

// applyCertificate issues or renews the certificate of a user of the type tls.
func (h *users) applyCertificate(ctx context.Context, s *session, r *resource, u *user) error {
	if !s.supportsClientCA() {
		return notReady(reasonNotSupported, "Broker %d is too old for certificates from the operator. Upgrade it. The ACLs and quotas apply.", s.nodeID)
	}
	name, now := r.GetName(), h.now()
	current, err := h.readSecret(ctx, name)
	if err != nil {
		return err
	}
	if current != nil && !h.ownsSecret(r, current) {
		r.status.Secret = ""
		return notReady(reasonSecretConflict, "The Secret %s exists, and does not belong to this user. Delete it, or use the type %s.", name, typeTLSExternal)
	}
	next := h.editSecret(current, name)
	certificate := clientca.Current(next.Data, name)
	since, err := admit(ctx, s, next, certificate, now)
	if err != nil {
		return err
	}
	ca, err := h.applyCA(ctx, s, true) // after admit, so that an invalid CA delays no revocation
	if err != nil {
		return err
	}
	if certificate == nil || certificate.NotBefore.Unix() < since || annotated(next, forceRenew, "true") ||
		ca.NeedsRenewal(certificate, now.AddDate(0, 0, u.Authentication.RenewalDays)) {
		err = ca.Issue(next.Data, name, time.Unix(max(since, now.Unix()), 0), now.AddDate(0, 0, u.Authentication.ValidityDays))
	} else {
		err = ca.Complete(next.Data)
	}
	if err != nil {
		return err
	}
	if err := h.storeCredential(ctx, r, u, current, next); err != nil {
		return err
	}
	stored := clientca.Current(next.Data, name)
	if !stored.Equal(certificate) {
		h.event(r, corev1.EventTypeNormal, "Issued", "Issued a certificate that is valid until %s.", stored.NotAfter.Format(time.DateOnly))
	}
	return h.checkIssuer(r, ca, stored)
}

// admit sets the user's dynamic config, and returns its value. It precedes the write of the Secret, which would hide the need to revoke.
func admit(ctx context.Context, s *session, secret *corev1.Secret, certificate *x509.Certificate, now time.Time) (int64, error) {
	stored, err := s.clusterConfig(ctx, clientCAUserPrefix+secret.Name)
	if err != nil {
		return 0, err
	}
	// The value is 0 for a Secret from Strimzi, whose clients may not have loaded the last renewal.
	since, _ := strconv.ParseInt(stored, 10, 64)
	switch {
	case certificate == nil:
		since = max(now.Unix(), since+1) // the previous Secret may be of the same second
	case stored == "" && secret.Labels[kindLabel] == userKind:
		since = certificate.NotBefore.Unix()
	}
	return since, s.changeClusterConfig(ctx, clientCAUserPrefix+secret.Name, stored, strconv.FormatInt(since, 10))
}

// checkIssuer reports a CA that keeps the operator from renewing or revoking the certificate.
func (h *users) checkIssuer(r *resource, ca *clientca.CA, certificate *x509.Certificate) error {
	if h.TrustStore != "" {
		store, err := textfile.Read(os.ReadFile, h.TrustStore)
		if err != nil {
			return err
		}
		if clientca.TrustedBy(certificate, store) {
			r.warnings = append(r.warnings, "The nodes' trust store accepts this certificate, so deleting the user would not end its login. Remove the clients CA from it.")
		}
	}
	if h.now().AddDate(0, 0, defaultRenewalDays).After(ca.Expires()) {
		return notReady(reasonInvalidCA, "The CA expires on %s, and the operator renews only a self-signed one. Replace it in the Secret %s.",
			ca.Expires().Format(time.DateOnly), h.caSecretName())
	}
	return nil
}

// admitExternal accepts the certificates that the clients CA has signed for a user of the type tls-external, as Strimzi does. Those that
// were revoked with an earlier user stay rejected.
func (h *users) admitExternal(ctx context.Context, s *session, name string) error {
	if !s.supportsClientCA() {
		return nil
	}
	if ca, err := h.applyCA(ctx, s, false); ca == nil || err != nil {
		return err
	}
	key := clientCAUserPrefix + name
	stored, err := s.describeConfigs(ctx, brokerConfigs, "", key, key+revokedSuffix)
	if err != nil {
		return err
	}
	return s.changeClusterConfig(ctx, key, stored[key], cmp.Or(stored[key], stored[key+revokedSuffix], "0"))
}

// revokeCertificates deletes the user's config even if it seems absent, because an older broker would hide it. The same request records the
// revocation, unless the user has had only external certificates, which work again if its resource returns.
func (h *users) revokeCertificates(ctx context.Context, s *session, name string) error {
	key := clientCAUserPrefix + name
	stored, err := s.describeConfigs(ctx, brokerConfigs, "", key, key+revokedSuffix)
	if err != nil {
		return err
	}
	since, _ := strconv.ParseInt(stored[key], 10, 64)
	revoked, _ := strconv.ParseInt(stored[key+revokedSuffix], 10, 64)
	changes := []configChange{{Name: key, Op: deleteConfig}}
	if stored[key] != "" && (since != revoked || h.mayHaveCertificate(ctx, name)) {
		next := strconv.FormatInt(max(h.now().Unix(), since, revoked)+1, 10)
		changes = append(changes, configChange{Name: key + revokedSuffix, Op: setConfig, Value: &next})
	}
	return s.alterConfigs(ctx, brokerConfigs, "", changes...)
}

// mayHaveCertificate reports whether a user's own Secret has a certificate. It is true after an error, which must not delay a revocation.
func (h *users) mayHaveCertificate(ctx context.Context, name string) bool {
	secret, err := h.readSecret(ctx, name)
	return err != nil || secret != nil && h.ownsSecret(h.deletedResource(name), secret) && secret.Data[clientca.UserCertificate] != nil
}
