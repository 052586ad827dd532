package resources

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// Values of spec.authentication.type.
const (
	typeSCRAM       = "scram-sha-512"
	typeTLS         = "tls"
	typeTLSExternal = "tls-external"
)

type userSpec struct {
	Authentication struct {
		Type     string `json:"type"` // empty: the user logs in by other means, such as OAuth
		Password *struct {
			ValueFrom struct {
				SecretKeyRef corev1.SecretKeySelector `json:"secretKeyRef"`
			} `json:"valueFrom"`
		} `json:"password"`
		ValidityDays int `json:"validityDays"`
		RenewalDays  int `json:"renewalDays"`
	} `json:"authentication"`
	Authorization *struct {
		Type string    `json:"type"`
		ACLs []aclRule `json:"acls"`
	} `json:"authorization"`
	Quotas   quotaSpec `json:"quotas"`
	Template struct {
		Secret struct {
			Metadata secretMetadata `json:"metadata"`
		} `json:"secret"`
	} `json:"template"`
}

// user is a validated spec.
type user struct {
	userSpec
	name   string // of the principal
	acls   []acl
	quotas map[string]float64
}

// users is the handler for KafkaUser.
type users struct {
	*reconciler
	passwords sync.Map                  // of appliedPassword, by user name
	caMu      sync.Mutex                // held while the CA is read and changed
	caSecrets map[string]*corev1.Secret // as last read, or nil if absent; guarded by caMu
}

// target is the same for NAME and CN=NAME, because both use the Secret NAME.
func (*users) target(r *resource) string { return r.GetName() }

func parseUser(r *resource) (*user, error) {
	u := &user{name: r.GetName()}
	if err := r.decodeSpec(&u.userSpec); err != nil {
		return nil, err
	}
	switch u.Authentication.Type {
	case "", typeSCRAM:
	case typeTLS, typeTLSExternal:
		u.name = "CN=" + u.name
	default:
		return nil, notReady(reasonNotSupported, "The authentication type %q is not supported. Use %s, %s or %s.", u.Authentication.Type, typeSCRAM, typeTLS, typeTLSExternal)
	}
	if p := u.Authentication.Password; p != nil {
		if ref := p.ValueFrom.SecretKeyRef; u.Authentication.Type != typeSCRAM || ref.Name == "" || ref.Key == "" {
			return nil, notReady(reasonInvalidSpec, "spec.authentication.password needs the type %s, and valueFrom.secretKeyRef with a name and a key.", typeSCRAM)
		}
	}
	err := u.parseValidity(r)
	if err != nil {
		return nil, err
	}
	if u.Authorization != nil {
		if u.Authorization.Type != "simple" {
			return nil, notReady(reasonNotSupported, "The authorization type %q is not supported. Use simple.", u.Authorization.Type)
		}
		if u.acls, r.warnings, err = parseACLs(u.Authorization.ACLs); err != nil {
			return nil, err
		}
	}
	u.quotas, err = u.Quotas.limits()
	return u, err
}

// apply sets the credential last, so that a new login never works without its DENY rules and quotas, and a missing password never delays a
// revocation.
func (h *users) apply(ctx context.Context, s *session, r *resource) error {
	u, err := parseUser(r)
	if err != nil {
		return err
	}
	if r.GetName() == h.scheduleSecretName() {
		return notReady(reasonSecretConflict, "The operator stores pending deletions in the Secret %s. Choose another name.", r.GetName())
	}
	if u.Authorization != nil && !s.authorizes() {
		return notReady(reasonAuthorizationDisabled, "The cluster has no authorizer, so the user would have all rights. Enable sasl in the chart, or remove spec.authorization.")
	}
	if err := h.record(ctx, s, r, u.name); err != nil {
		return err
	}
	if u.Authentication.Type == "" {
		if err := h.removePassword(ctx, s, u.name, scramSHA512); err != nil {
			return err
		}
	}
	if err := setACLs(ctx, s, u.name, u.acls); err != nil {
		return err
	}
	if err := setQuotas(ctx, s, u.name, u.quotas); err != nil {
		return err
	}
	if err := h.applyCredential(ctx, s, r, u); err != nil {
		return err
	}
	return checkAuthentication(s, u)
}

func (h *users) applyCredential(ctx context.Context, s *session, r *resource, u *user) error {
	switch u.Authentication.Type {
	case typeSCRAM:
		password, err := h.applyPassword(ctx, r, u)
		if password == "" {
			return err
		}
		return cmp.Or(h.setPassword(ctx, s, u.name, password), err)
	case typeTLS:
		return h.applyCertificate(ctx, s, r, u)
	case typeTLSExternal:
		if err := h.admitExternal(ctx, s, r.GetName()); err != nil {
			return err
		}
	}
	r.status.Secret = ""
	return h.removeSecret(ctx, r, u.Authentication.Type == typeTLSExternal)
}

// record stores the user's name in the status. If a new authentication type has changed the name, it first revokes the previous user.
func (h *users) record(ctx context.Context, s *session, r *resource, name string) error {
	if r.status.Username == name {
		return nil
	}
	if err := h.revoke(ctx, s, r.GetName(), r.status.Username); err != nil {
		return err
	}
	return h.own(ctx, r, name)
}

func (h *users) own(ctx context.Context, r *resource, name string) error {
	r.status.Username = name
	if err := h.saveStatus(ctx, r); err != nil {
		return err
	}
	return h.mark(ctx, r, nil)
}

// checkAuthentication reports a user that has been applied, but cannot log in.
func checkAuthentication(s *session, u *user) error {
	switch kind := u.Authentication.Type; {
	case (kind == typeTLS || kind == typeTLSExternal) && !s.enabled("ssl.client.auth", "required", "requested"):
		return notReady(reasonAuthenticationDisabled, "The user is configured, but no listener accepts client certificates. Add a listener with authentication: mtls to the chart.")
	case kind == typeSCRAM && !s.enabled("sasl.enabled.mechanisms", "SCRAM-SHA-512"):
		return notReady(reasonAuthenticationDisabled, "The user is configured, but no listener accepts SCRAM-SHA-512. Enable sasl in the chart.")
	}
	return nil
}

func (*users) retainReason(*resource) string { return "" }

func (h *users) gracePeriod(*resource) time.Duration { return h.UserGracePeriod }

// remove deletes the Secret last, so that it marks a user that may still log in.
func (h *users) remove(ctx context.Context, s *session, name string, d deletion) (string, error) {
	if err := h.revoke(ctx, s, d.Target, name); err != nil {
		return "", err
	}
	return "", h.removeSecret(ctx, h.deletedResource(d.Target), false)
}

// deletedResource stands in for a resource of which only the name is known.
func (h *users) deletedResource(name string) *resource {
	r := newResource(newObject(h.kinds[0]))
	r.SetName(name)
	return r
}

// revoke removes the credentials, ACLs and quotas of a principal, unless it cannot be that of the resource.
func (h *users) revoke(ctx context.Context, s *session, resourceName, name string) error {
	commonName, hasCertificates := strings.CutPrefix(name, "CN=")
	if commonName != resourceName {
		return nil
	}
	if hasCertificates {
		if err := h.revokeCertificates(ctx, s, commonName); err != nil {
			return err
		}
	}
	for _, mechanism := range []int8{scramSHA512, scramSHA256} {
		if err := h.removePassword(ctx, s, name, mechanism); err != nil {
			return err
		}
	}
	if err := setACLs(ctx, s, name, nil); err != nil {
		return err
	}
	return setQuotas(ctx, s, name, nil)
}

// handOver transfers the ownership, so that the user is revoked even if the spec of the next resource never applies. If that resource already has
// the other form of the name, the user is revoked now.
func (h *users) handOver(ctx context.Context, name string, to *resource) error {
	switch {
	case !h.owns(to):
		return h.own(ctx, to, name)
	case to.status.Username != name:
		return h.kafka.do(ctx, func(s *session) error { return h.revoke(ctx, s, to.GetName(), name) })
	}
	return nil
}
