package main

import (
	"context"
	"net/http"
	"net/http/httptest"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apiextensions-apiserver/pkg/apiserver"
	"k8s.io/apiextensions-apiserver/pkg/generated/openapi"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/admission"
	"k8s.io/apiserver/pkg/authorization/authorizerfactory"
	names "k8s.io/apiserver/pkg/endpoints/openapi"
	"k8s.io/apiserver/pkg/registry/generic"
	"k8s.io/apiserver/pkg/server"
	"k8s.io/apiserver/pkg/storage/storagebackend"
	"k8s.io/apiserver/pkg/util/compatibility"
	"k8s.io/client-go/rest"
)

// etcdStorage stores resources in etcd, without a watch cache.
type etcdStorage struct {
	url   string
	codec runtime.Codec
}

func (s etcdStorage) GetRESTOptions(resource schema.GroupResource, _ runtime.Object) (generic.RESTOptions, error) {
	config := storagebackend.NewDefaultConfig("/registry", s.codec)
	config.Transport.ServerList = []string{s.url}
	return generic.RESTOptions{
		StorageConfig:           config.ForResource(resource),
		Decorator:               generic.UndecoratedStorage,
		EnableGarbageCollection: true,
		DeleteCollectionWorkers: 1,
		ResourcePrefix:          "/" + resource.Group + "/" + resource.Resource,
	}, nil
}

// startCustomResources returns the handler of the API server for CRDs and their objects, once it is ready.
func startCustomResources(etcdURL string) (http.Handler, error) {
	loopback := httptest.NewUnstartedServer(nil) // for the controllers that establish a CRD
	config := server.NewRecommendedConfig(apiserver.Codecs)
	config.EffectiveVersion = compatibility.DefaultBuildEffectiveVersion()
	config.ExternalAddress = loopback.Listener.Addr().String()
	config.LoopbackClientConfig = &rest.Config{Host: "http://" + config.ExternalAddress, QPS: -1}
	config.MergedResourceConfig = apiserver.DefaultAPIResourceConfigSource()
	config.AdmissionControl = admission.NewChainHandler()
	config.Authorization.Authorizer = authorizerfactory.NewAlwaysAllowAuthorizer()
	config.OpenAPIV3Config = server.DefaultOpenAPIV3Config(openapi.GetOpenAPIDefinitions, names.NewDefinitionNamer(apiserver.Scheme))
	config.RESTOptionsGetter = etcdStorage{etcdURL, apiserver.Codecs.LegacyCodec(apiextensionsv1.SchemeGroupVersion)}
	extra := apiserver.ExtraConfig{CRDRESTOptionsGetter: etcdStorage{etcdURL, unstructured.UnstructuredJSONScheme}, MasterCount: 1}

	started, err := (&apiserver.Config{GenericConfig: config, ExtraConfig: extra}).Complete().New(server.NewEmptyDelegate())
	if err != nil {
		return nil, err
	}
	loopback.Config.Handler = started.GenericAPIServer.Handler
	loopback.Start()
	started.GenericAPIServer.RunPostStartHooks(context.Background())
	<-started.GenericAPIServer.MuxAndDiscoveryCompleteSignals()["CRDInformerHasNotSynced"]
	return started.GenericAPIServer.Handler, nil
}
