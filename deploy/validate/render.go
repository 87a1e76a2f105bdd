package validate

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"

	"helm.sh/helm/v4/pkg/chart/common"
	chartutil "helm.sh/helm/v4/pkg/chart/common/util"
	helmchart "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/kyaml/filesys"
	sigsyaml "sigs.k8s.io/yaml"
)

// Chart renders the chart in dir as `helm template release dir --namespace namespace` does, with values over its own. Errors are those
// of the schema of the values and of the templates.
func Chart(dir, release, namespace string, values map[string]any) ([]byte, error) {
	return renderChart(dir, release, namespace, values, func(c *helmchart.Chart, v common.Values) (map[string]string, error) {
		return engine.Render(c, v)
	})
}

// ChartInCluster renders the chart as `helm install` and `helm upgrade` do: lookups query cluster.
func ChartInCluster(dir, release, namespace string, values map[string]any, cluster engine.ClientProvider) ([]byte, error) {
	return renderChart(dir, release, namespace, values, func(c *helmchart.Chart, v common.Values) (map[string]string, error) {
		return engine.RenderWithClientProvider(c, v, cluster)
	})
}

type renderFunc func(*helmchart.Chart, common.Values) (map[string]string, error)

func renderChart(dir, release, namespace string, values map[string]any, render renderFunc) ([]byte, error) {
	chart, err := loader.Load(dir)
	if err != nil {
		return nil, err
	}
	with, err := chartutil.ToRenderValues(chart, values, common.ReleaseOptions{Name: release, Namespace: namespace, IsInstall: true}, nil)
	if err != nil {
		return nil, err
	}
	files, err := render(chart, with)
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if path.Ext(name) == ".yaml" && len(bytes.TrimSpace([]byte(files[name]))) > 0 {
			fmt.Fprintf(&out, "---\n%s\n", files[name])
		}
	}
	return out.Bytes(), nil
}

// Kustomization renders the kustomization in dir as `kubectl kustomize dir` does.
func Kustomization(dir string) ([]byte, error) {
	resources, err := krusty.MakeKustomizer(krusty.MakeDefaultOptions()).Run(filesys.MakeFsOnDisk(), dir)
	if err != nil {
		return nil, err
	}
	return resources.AsYaml()
}

// Object is one object of a manifest.
type Object struct {
	Kind, Name string
	Fields     map[string]any
}

// foreign are kinds that operators add, for which Kubernetes has no type.
var foreign = []string{"ServiceMonitor", "PrometheusRule", "Certificate", "Issuer"}

// Decode reads all objects of a manifest. A field that its Kubernetes type lacks, or that is there twice, is an error.
func Decode(manifest []byte) ([]Object, error) {
	strict := serializer.NewCodecFactory(scheme.Scheme, serializer.EnableStrict).UniversalDeserializer()
	var list []Object
	for docs := yaml.NewYAMLReader(bufio.NewReader(bytes.NewReader(manifest))); ; {
		doc, err := docs.Read()
		if errors.Is(err, io.EOF) {
			return list, nil
		} else if err != nil {
			return nil, err
		}
		var fields map[string]any
		if err := sigsyaml.UnmarshalStrict(doc, &fields); err != nil {
			return nil, fmt.Errorf("%w in\n%s", err, doc)
		}
		if len(fields) == 0 {
			continue // comments only
		}
		meta, _ := fields["metadata"].(map[string]any)
		o := Object{Fields: fields}
		o.Kind, _ = fields["kind"].(string)
		o.Name, _ = meta["name"].(string)
		if !slices.Contains(foreign, o.Kind) {
			if _, err := runtime.Decode(strict, doc); err != nil {
				return nil, fmt.Errorf("%s %s: %w", o.Kind, o.Name, err)
			}
		}
		list = append(list, o)
	}
}
