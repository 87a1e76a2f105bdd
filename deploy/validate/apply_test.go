package validate

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/labels"
)

const (
	oneTopic = "apply: {topics: [{name: emails}]}\n"
	twoUsers = "security: {enabled: true, " + existing + "}\napply: {users: [{name: shop}, {name: Worker 1, passwordSecret: mine}]}\n"
)

func applyPod(t *testing.T, r release) corev1.PodTemplateSpec {
	return typed[batchv1.Job](t, r["jobs/skein-apply"]).Spec.Template
}

func TestApplyJobNeedsEntriesAndBrokers(t *testing.T) {
	for text, want := range map[string]bool{oneTopic: true, oneTopic + all: true, "apply: null": false, "apply: {topics: null}": false, oneTopic + "replicas: 0": false} {
		_, got := release{}.upgrade(t, chart, text)["jobs/skein-apply"]
		if got != want {
			t.Errorf("%s: has a Job: %t, want %t", text, got, want)
		}
	}
}

func TestApplyFileKeepsTheValues(t *testing.T) {
	const entries = `{quotas: [{principal: "*", produceRate: 10737418240}], schedules: [{name: "007", topic: "no", every: 1h, value: "{{ a }}\n---\nb\n"}]}`
	r := release{}.upgrade(t, chart, managed+"apply: "+entries)
	file := typed[corev1.ConfigMap](t, r["configmaps/skein-apply"]).Data["skein.yaml"]
	if !reflect.DeepEqual(values(t, file), values(t, entries)) || !strings.Contains(file, "10737418240") {
		t.Errorf("the file is\n%s", file)
	}
}

func TestApplyDoesNotRestartBrokers(t *testing.T) {
	const set = "statefulsets/skein"
	if !reflect.DeepEqual(release{}.upgrade(t, chart, managed)[set], release{}.upgrade(t, chart, managed+oneTopic)[set]) {
		t.Error("the apply values change the StatefulSet")
	}
}

func TestApplyPasswords(t *testing.T) {
	const generated = "secrets/skein-user-shop"
	r := release{}.upgrade(t, chart, twoUsers)
	if r[generated] == nil || !reflect.DeepEqual(r[generated], r.upgrade(t, chart, twoUsers)[generated]) {
		t.Error("the generated password is missing, or an upgrade changes it")
	}
	if r["secrets/mine"] != nil {
		t.Error("the chart replaces an existing Secret")
	}
	var mounted []string
	for _, source := range applyPod(t, r).Spec.Volumes[0].Projected.Sources[1:] {
		for _, item := range source.Secret.Items {
			mounted = append(mounted, source.Secret.Name+"/"+item.Key)
		}
	}
	if want := []string{"b/ca.crt", "a/password", "skein-user-shop/password", "mine/password"}; !slices.Equal(mounted, want) {
		t.Errorf("the Job mounts %q, want %q", mounted, want)
	}
}

// The Job takes the ACLs and quota of a user that it creates from the file of all entries.
func TestApplyJobGetsAllEntries(t *testing.T) {
	pod := applyPod(t, release{}.upgrade(t, chart, twoUsers)).Spec
	items := pod.Volumes[0].Projected.Sources[0].ConfigMap.Items
	variable := corev1.EnvVar{Name: "SKEIN_NEW_USER_ACCESS_FILE", Value: pod.Containers[0].VolumeMounts[0].MountPath + "/all.yaml"}
	if !slices.Contains(items, corev1.KeyToPath{Key: "skein.yaml", Path: "all.yaml"}) || !slices.Contains(pod.Containers[0].Env, variable) {
		t.Errorf("the Job mounts %v, and has the variables %v", items, pod.Containers[0].Env)
	}
}

// A pending Job may meet the file of another revision.
func TestPasswordFilesDoNotDependOnTheOrder(t *testing.T) {
	secrets := map[string]string{} // by file name
	for _, users := range []string{"{name: a}, {name: b}", "{name: b}, {name: a}", "{name: a, passwordSecret: mine}"} {
		r := release{}.upgrade(t, chart, managed+"apply: {users: ["+users+"]}")
		for _, source := range applyPod(t, r).Spec.Volumes[0].Projected.Sources[1:] {
			file := source.Secret.Items[0].Path
			if earlier, ok := secrets[file]; ok && earlier != source.Secret.Name {
				t.Errorf("%s comes from both %s and %s", file, earlier, source.Secret.Name)
			}
			secrets[file] = source.Secret.Name
		}
	}
}

// kubectl can neither change a Job's pod nor run it again.
func TestJobNameWithoutACluster(t *testing.T) {
	jobName := func(text string) string {
		manifest, err := Chart(chart, "skein", "prod", templateValues(t, text))
		list := objects(t, must(t, manifest, err))
		return list[slices.IndexFunc(list, func(o Object) bool { return o.Kind == "Job" })].Name
	}
	for text, wantSame := range map[string]bool{
		oneTopic + "replicas: 4":           true,
		oneTopic + "image: {tag: new}":     false,
		oneTopic + "podLabels: {team: a}":  false,
		"apply: {topics: [{name: other}]}": false,
	} {
		if same := jobName(text) == jobName(oneTopic); same != wantSame {
			t.Errorf("%s: the name stays: %t, want %t", text, same, wantSame)
		}
	}
}

func TestApplyRejectsBlankKeys(t *testing.T) {
	for text, want := range map[string]string{
		"topics: [{name: a}, {name: b, config: {retention: }}]": "apply.topics[1].config.retention",
		"topics: [{name: a, config: {retention: ''}}]":          "apply.topics[0].config.retention",
		"topics: [{name: a, partitions: ''}]":                   "apply.topics[0].partitions",
		"queues: [{name: a, maxRate: }]":                        "apply.queues[0].maxRate",
		"queues: [{name: a, deadLetterTopic: }]":                "apply.queues[0].deadLetterTopic",
		"acls: [{principal: a, deny: }]":                        "apply.acls[0].deny",
		"quotas: [{principal: a, produceRate: }]":               "apply.quotas[0].produceRate",
	} {
		_, err := Chart(chart, "skein", "prod", templateValues(t, managed+"apply: {"+text+"}"))
		if err == nil || !strings.Contains(err.Error(), want+" has no value") {
			t.Errorf("%s: got %v, want an error for %s", text, err, want)
		}
	}
	release{}.upgrade(t, chart, managed+`apply:
  users: [{name: a, passwordSecret: ""}]
  topics: [{name: a, config: {retention: default, retainUnsettled: false}}, {name: b, config: null, partitions: null}]
  queues: [{name: a, deadLetterTopic: "", push: "", maxRate: "", maxLeased: 0, topics: []}]
  schedules: [{name: a, topic: a, every: 1h, cron: "", timeZone: "", key: "", headers: {h: ""}, value: {field: null}}]`)
}

func TestApplyPodIsAClient(t *testing.T) {
	r := release{}.upgrade(t, chart, managed+oneTopic)
	pod := labels.Set(applyPod(t, r).Labels)
	if labels.SelectorFromSet(typed[corev1.Service](t, r["services/skein"]).Spec.Selector).Matches(pod) {
		t.Error("the Service selects the Job's pod")
	}
	selectsPod := func(peer networkingv1.NetworkPolicyPeer) bool {
		return labels.SelectorFromSet(peer.PodSelector.MatchLabels).Matches(pod)
	}
	var admitted []string
	for _, rule := range typed[networkingv1.NetworkPolicy](t, r["networkpolicys/skein"]).Spec.Ingress {
		if slices.ContainsFunc(rule.From, selectsPod) {
			admitted = append(admitted, rule.Ports[0].Port.String())
		}
	}
	if !slices.Equal(admitted, []string{"client"}) {
		t.Errorf("the rules for %q admit the Job, want only the one for clients", admitted)
	}
}

func TestApplyMistakesFailBeforeTheInstall(t *testing.T) {
	for text, want := range map[string]string{
		"apply: {users: [{name: shop}]}":                         "need security.enabled=true",
		"apply: {queue: []}":                                     "queue",
		"apply: {queues: [{name: a, maxDelivery: 3}]}":           "maxDelivery",
		"apply: {topics: [{name: 007}]}":                         "string",
		managed + "apply: {users: [{name: a, passwordFile: b}]}": "passwordFile",
		managed + "apply: {users: [{name: a}, {name: a}]}":       "listed twice",
		managed + "apply: {users: [{name: My_App}]}":             "set its passwordSecret",
	} {
		_, err := ChartInCluster(chart, "skein", "prod", openValues(t, text), release{}.serve(t))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", text, err, want)
		}
	}
}
