package resources

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/streambus/streambus/deploy/operator/internal/clientca"
)

const (
	passwordKey = "password"
	jaasKey     = "sasl.jaas.config"

	// kindLabel marks the Secrets that an operator wrote.
	kindLabel        = "streambus.io/kind"
	strimziKindLabel = "strimzi.io/kind"
	// ownerAnnotation has the UID of the resource. With an owner reference, Kubernetes would delete the only copy of a credential that stays valid.
	ownerAnnotation = "streambus.io/owner"
	// passwordForAnnotation lists the users that may take their password from a Secret, or is *. Without it, the right to write a resource
	// would be the right to read every Secret of the namespace, because the operator copies the password.
	passwordForAnnotation = "streambus.io/password-for"
	// These annotations list the labels and annotations that came from the resource. Those of other tools stay.
	appliedLabels      = "streambus.io/applied-labels"
	appliedAnnotations = "streambus.io/applied-annotations"

	// secretIndex finds the users that read or write a Secret.
	secretIndex = "secret"
)

// trackingLabels are not copied to the Secret: a GitOps tool would prune it as an object that is missing from the repository.
var trackingLabels = []string{"app.kubernetes.io/", "argocd.argoproj.io/", "applyset.kubernetes.io/", "kustomize.toolkit.fluxcd.io/", "helm.toolkit.fluxcd.io/"}

var jaasEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`, "\r", `\r`)

type secretMetadata struct {
	Labels      map[string]string `json:"labels"`
	Annotations map[string]string `json:"annotations"`
}

func secretNames(r *resource) []string {
	source, _, _ := unstructured.NestedString(r.Object, "spec", "authentication", "password", "valueFrom", "secretKeyRef", "name")
	if source == "" {
		return []string{r.GetName()}
	}
	return []string{r.GetName(), source}
}

// readSecret returns nil if the Secret does not exist.
func (h *users) readSecret(ctx context.Context, name string) (*corev1.Secret, error) {
	secret := &corev1.Secret{}
	if err := h.api.Get(ctx, client.ObjectKey{Namespace: h.Namespace, Name: name}, secret); err != nil {
		return nil, client.IgnoreNotFound(err)
	}
	return secret, nil
}

// ownsSecret reports whether this operator or Strimzi's wrote the Secret for r, or for an earlier resource of that name.
func (h *users) ownsSecret(r *resource, secret *corev1.Secret) bool {
	if uid := r.GetUID(); uid != "" && (secret.Annotations[ownerAnnotation] == string(uid) ||
		slices.ContainsFunc(secret.OwnerReferences, func(o metav1.OwnerReference) bool { return o.UID == uid })) {
		return true
	}
	if slices.ContainsFunc(secret.OwnerReferences, func(o metav1.OwnerReference) bool { return o.Kind != userKind || o.Name != r.GetName() }) {
		return false
	}
	labels := secret.Labels
	if labels[kindLabel] == userKind {
		return labels[clusterLabel] == h.Cluster
	}
	return labels[strimziKindLabel] == userKind && h.StrimziCluster != "" && labels[strimziClusterLabel] == h.StrimziCluster
}

// editSecret returns a copy of a Secret, or a new one for nil. None of its maps is nil.
func (h *users) editSecret(current *corev1.Secret, name string) *corev1.Secret {
	next := cmp.Or(current.DeepCopy(), &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: h.Namespace, Name: name}})
	next.Labels = maps.Collect(maps.All(next.Labels))
	next.Annotations = maps.Collect(maps.All(next.Annotations))
	next.Data = maps.Collect(maps.All(next.Data))
	return next
}

func (h *users) writeSecret(ctx context.Context, current, next *corev1.Secret) error {
	switch {
	case current == nil:
		return h.api.Create(ctx, next)
	case equality.Semantic.DeepEqual(current, next):
		return nil
	}
	return h.api.Update(ctx, next)
}

// applyPassword returns the user's password, after storing it in the Secret that has the name of the resource. If the Secret of valueFrom
// does not allow the user, it returns that error with the password that the user already has, so that an upgrade or a migration locks out
// no client. After any other error, the password is empty.
func (h *users) applyPassword(ctx context.Context, r *resource, u *user) (string, error) {
	r.status.Secret = ""
	password, refusal := h.requestedPassword(ctx, r, u)
	if refusal != nil && !hasReason(refusal, reasonPasswordNotAllowed) {
		return "", refusal
	}
	current, err := h.readSecret(ctx, r.GetName())
	if err != nil {
		return "", err
	}
	if refusal != nil && (current == nil || !h.ownsSecret(r, current) || len(current.Data[passwordKey]) == 0) {
		return "", refusal
	}
	next := h.editSecret(current, r.GetName())
	switch {
	case current == nil || h.ownsSecret(r, current):
	case password != "" && u.Authentication.Password.ValueFrom.SecretKeyRef.Name == current.Name:
		r.status.Secret = current.Name
		r.warnings = append(r.warnings, fmt.Sprintf("The Secret %s provides the password, so the operator adds neither %s nor spec.template to it.", current.Name, jaasKey))
		return password, nil
	default:
		return "", notReady(reasonSecretConflict, "The Secret %s exists, and does not belong to this user. Delete it, or name it in spec.authentication.password.valueFrom.",
			current.Name)
	}
	password = cmp.Or(password, string(next.Data[passwordKey]), rand.Text())
	next.Data[passwordKey] = []byte(password)
	next.Data[jaasKey] = fmt.Appendf(nil, `org.apache.kafka.common.security.scram.ScramLoginModule required username="%s" password="%s";`,
		u.name, jaasEscaper.Replace(password))
	if err := h.storeCredential(ctx, r, u, current, next); err != nil {
		return "", err
	}
	return password, refusal
}

// requestedPassword returns the password of valueFrom, or "" if the spec has none. As in Strimzi, it is required even if marked optional.
func (h *users) requestedPassword(ctx context.Context, r *resource, u *user) (string, error) {
	if u.Authentication.Password == nil {
		return "", nil
	}
	ref := u.Authentication.Password.ValueFrom.SecretKeyRef
	source, err := h.readSecret(ctx, ref.Name)
	if err != nil {
		return "", err
	}
	if source != nil && !h.mayReadPassword(r, source) {
		return "", notReady(reasonPasswordNotAllowed, "The Secret %s does not allow this user to read it. Add %s to its annotation %s.",
			ref.Name, r.GetName(), passwordForAnnotation)
	}
	if source == nil || len(source.Data[ref.Key]) == 0 {
		return "", notReady(reasonPasswordMissing, "Create the Secret %s with a password in the key %s, and the annotation %s=%s.",
			ref.Name, ref.Key, passwordForAnnotation, r.GetName())
	}
	return string(source.Data[ref.Key]), nil
}

// mayReadPassword reports whether a Secret allows r, or was written for it. ownsSecret alone would accept the Secrets of other users. One
// that Strimzi has named with a prefix is recognized by its owner reference.
func (h *users) mayReadPassword(r *resource, source *corev1.Secret) bool {
	for name := range strings.SplitSeq(source.Annotations[passwordForAnnotation], ",") {
		if name = strings.TrimSpace(name); name == "*" || name == r.GetName() {
			return true
		}
	}
	return h.ownsSecret(r, source) && (source.Name == r.GetName() || len(source.OwnerReferences) > 0)
}

// storeCredential writes the user's Secret. It removes the revoked credential of another type, so that changing the type back cannot revive it.
func (h *users) storeCredential(ctx context.Context, r *resource, u *user, current, next *corev1.Secret) error {
	obsolete := []string{passwordKey, jaasKey}
	if u.Authentication.Type == typeSCRAM {
		obsolete = nil
		if next.Data[clientca.UserCertificate] != nil { // otherwise another tool may have added ca.crt
			obsolete = []string{clientca.CACertificate, clientca.UserCertificate, clientca.UserKey, clientca.UserStore, clientca.UserPassword}
		}
	}
	for _, key := range obsolete {
		delete(next.Data, key)
	}
	h.applyTemplate(next, r, u)
	for _, prefix := range annotationPrefixes {
		delete(next.Annotations, prefix+forceRenew)
	}
	setOwner(next, r)
	if err := h.writeSecret(ctx, current, next); err != nil {
		return err
	}
	r.status.Secret = next.Name
	return nil
}

func (h *users) applyTemplate(secret *corev1.Secret, r *resource, u *user) {
	template := u.Template.Secret.Metadata
	labels := r.GetLabels() // a copy, with at least the cluster's label
	maps.DeleteFunc(labels, func(key, _ string) bool {
		return slices.ContainsFunc(trackingLabels, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
	})
	maps.Copy(labels, template.Labels)
	labels[kindLabel] = userKind
	labels[clusterLabel] = h.Cluster
	replace := func(entries, wanted map[string]string, record string) {
		for key := range strings.SplitSeq(secret.Annotations[record], ",") {
			delete(entries, key)
		}
		maps.Copy(entries, wanted)
		secret.Annotations[record] = strings.Join(slices.Sorted(maps.Keys(wanted)), ",")
	}
	replace(secret.Labels, labels, appliedLabels)
	replace(secret.Annotations, template.Annotations, appliedAnnotations)
}

// setOwner replaces the owner reference that Strimzi and release 0.5.0 set. The Secret of an unmanaged resource has no owner.
func setOwner(secret *corev1.Secret, r *resource) {
	secret.OwnerReferences = slices.DeleteFunc(secret.OwnerReferences, func(o metav1.OwnerReference) bool { return o.Kind == userKind })
	if !r.unmanaged() {
		secret.Annotations[ownerAnnotation] = string(r.GetUID())
	} else if secret.Annotations[ownerAnnotation] == string(r.GetUID()) {
		delete(secret.Annotations, ownerAnnotation)
	}
}

func (h *users) detach(ctx context.Context, r *resource) error {
	current, err := h.readSecret(ctx, r.GetName())
	if current == nil || !h.ownsSecret(r, current) {
		return err
	}
	next := h.editSecret(current, r.GetName())
	setOwner(next, r)
	return h.writeSecret(ctx, current, next)
}

// removeSecret deletes the Secret of a user that needs none. With keepCertificate, one with a certificate stays, because clients still use it.
func (h *users) removeSecret(ctx context.Context, r *resource, keepCertificate bool) error {
	secret, err := h.readSecret(ctx, r.GetName())
	if secret == nil || !h.ownsSecret(r, secret) || keepCertificate && secret.Data[clientca.UserCertificate] != nil {
		return err
	}
	return client.IgnoreNotFound(h.api.Delete(ctx, secret, client.Preconditions{ResourceVersion: &secret.ResourceVersion}))
}
