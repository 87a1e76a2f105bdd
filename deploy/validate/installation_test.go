package validate

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"helm.sh/helm/v4/pkg/chart/common"
	chartutil "helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// installation imitates how Helm installs, upgrades and rolls back a release. The Kubernetes tests
// do the same with Helm itself.
type installation struct {
	t           *testing.T
	helmVersion string
	apis        []string // that the cluster serves besides Kubernetes' own
	live        release
	revisions   []release // their objects, without hooks
	now         time.Time // advances with each write

	manifest, hooks, notes string // of the last rendering
}

func newInstallation(t *testing.T) *installation {
	return &installation{t: t, helmVersion: "v4.2.0", live: release{}, now: time.Unix(1e9, 0).UTC()}
}

// render returns the objects and hooks of the next revision.
func (in *installation) render(text string) (release, error) {
	loaded, err := loader.Load(chart)
	if err != nil {
		return nil, err
	}
	revision := len(in.revisions) + 1
	options := common.ReleaseOptions{Name: "skein", Namespace: "prod", Revision: revision, IsInstall: revision == 1, IsUpgrade: revision > 1}
	capabilities := common.DefaultCapabilities.Copy()
	capabilities.HelmVersion.Version = in.helmVersion
	capabilities.APIVersions = slices.Concat(capabilities.APIVersions, in.apis)
	with, err := chartutil.ToRenderValues(loaded, values(in.t, text), options, capabilities)
	if err != nil {
		return nil, err
	}
	files, err := engine.RenderWithClientProvider(loaded, with, in.live.serve(in.t))
	in.notes = files["skein/templates/NOTES.txt"]
	rendered := release{}
	in.manifest = ""
	in.hooks = ""
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if path.Ext(name) != ".yaml" {
			continue
		}
		for document := range strings.SplitSeq(files[name], "\n---\n") {
			if strings.Contains(document, "helm.sh/hook:") {
				in.hooks += document
			} else {
				in.manifest += strings.TrimSpace(document)
			}
		}
		for _, o := range objects(in.t, []byte(files[name])) {
			rendered[strings.ToLower(o.Kind)+"s/"+o.Name] = o.Fields
		}
	}
	return rendered, err
}

// upgrade installs or upgrades, and returns the objects that the Job was given, such as "topics/a".
func (in *installation) upgrade(text string) []string { return in.attempt(text, true) }

// attempt is upgrade with a Job that may fail.
func (in *installation) attempt(text string, succeeds bool) (applied []string) {
	in.t.Helper()
	rendered, err := in.render(text)
	if err != nil {
		in.t.Fatal(err)
	}
	revision := release{}
	for key, fields := range rendered {
		hook := (&unstructured.Unstructured{Object: fields}).GetAnnotations()["helm.sh/hook"]
		if hook == "" {
			revision[key] = fields
		}
		if !strings.HasPrefix(hook, "post-") {
			in.write(key, fields, "helm")
		}
	}
	in.revisions = append(in.revisions, revision)
	if rendered["jobs/skein-apply"] == nil {
		return nil
	}
	in.live["jobs/skein-apply"] = rendered["jobs/skein-apply"]
	if succeeds {
		in.write("secrets/skein-applied", rendered["secrets/skein-applied"], "helm")
	}
	key := applyPod(in.t, rendered).Spec.Volumes[0].Projected.Sources[0].ConfigMap.Items[0].Key
	file := typed[corev1.ConfigMap](in.t, rendered["configmaps/skein-apply"]).Data[key]
	for section, entries := range values(in.t, file) {
		for _, entry := range entries.([]any) {
			fields := entry.(map[string]any)
			name := cmp.Or(fields["name"], fields["principal"], fields["user"])
			applied = append(applied, fmt.Sprint(section, "/", name))
		}
	}
	slices.Sort(applied)
	return applied
}

func (in *installation) rollback() { in.rollbackTo(in.revisions[len(in.revisions)-2]) }

func (in *installation) rollbackTo(revision release) {
	maps.Copy(in.live, revision)
	in.revisions = append(in.revisions, revision)
}

// write stores an object, and records the manager as the writer of all its data and labels.
func (in *installation) write(key string, fields map[string]any, manager string) {
	in.now = in.now.Add(time.Second)
	stamp := in.now.Format(time.RFC3339)
	metadata := fields["metadata"].(map[string]any)
	owned := map[string]any{}
	for _, group := range []any{fields["data"], metadata["labels"]} {
		names, _ := group.(map[string]any)
		for name := range names {
			owned["f:"+name] = map[string]any{}
		}
	}
	metadata["uid"] = "uid-" + stamp
	isReplaced := manager == "helm" && (&unstructured.Unstructured{Object: fields}).GetAnnotations()["helm.sh/hook"] != ""
	if old := in.live[key]; old != nil && !isReplaced {
		metadata["uid"] = old["metadata"].(map[string]any)["uid"]
	}
	metadata["creationTimestamp"] = stamp
	metadata["managedFields"] = []any{map[string]any{"manager": manager, "time": stamp, "fieldsV1": owned}}
	in.live[key] = fields
}

// create stores an object that is given as YAML.
func (in *installation) create(kind, name, text, manager string) {
	object := unstructured.Unstructured{Object: values(in.t, text)}
	object.SetAPIVersion("v1")
	object.SetKind(kind)
	object.SetName(name)
	in.write(strings.ToLower(kind)+"s/"+name, object.Object, manager)
}

// setPassword creates or edits a Secret, as kubectl would.
func (in *installation) setPassword(name, password string) {
	key := "secrets/" + name
	if in.live[key] == nil {
		in.create("Secret", name, "{}", "kubectl")
	}
	edited := (&unstructured.Unstructured{Object: in.live[key]}).DeepCopy().Object
	edited["data"] = map[string]any{"password": base64.StdEncoding.EncodeToString([]byte(password))}
	in.write(key, edited, "kubectl")
}

// expect upgrades, and checks the objects that the Job was given.
func (in *installation) expect(text string, want ...string) {
	in.t.Helper()
	if got := in.upgrade(text); !slices.Equal(got, want) {
		in.t.Errorf("revision %d applies %q, want %q", len(in.revisions), got, want)
	}
}
