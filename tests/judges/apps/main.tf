terraform {
  required_providers {
    kubernetes = { source = "registry.terraform.io/hashicorp/kubernetes" }
  }
}

variable "kubeconfig" { type = string }
variable "replicas" { default = 1 }

provider "kubernetes" {
  config_path = var.kubeconfig
}

resource "kubernetes_namespace_v1" "site" {
  metadata { name = "tofu" }
}

locals {
  namespace = kubernetes_namespace_v1.site.metadata[0].name
}

resource "kubernetes_config_map_v1" "page" {
  metadata {
    name      = "page"
    namespace = local.namespace
  }
  data = { "index.html" = "from OpenTofu" }
}

resource "kubernetes_persistent_volume_claim_v1" "data" {
  metadata {
    name      = "data"
    namespace = local.namespace
  }
  spec {
    access_modes = ["ReadWriteOnce"]
    resources { requests = { storage = "1Mi" } }
  }
  wait_until_bound = false
}

resource "kubernetes_deployment_v1" "typed" {
  metadata {
    name      = "typed"
    namespace = local.namespace
  }
  spec {
    replicas = var.replicas
    selector { match_labels = { app = "typed" } }
    template {
      metadata { labels = { app = "typed" } }
      spec {
        termination_grace_period_seconds = 1
        container {
          name    = "site"
          image   = "kubus.local/toolbox:latest"
          command = ["httpd", "-f", "-p", "8080", "-h", "/page"]
          volume_mount {
            name       = "page"
            mount_path = "/page"
          }
        }
        volume {
          name = "page"
          config_map { name = kubernetes_config_map_v1.page.metadata[0].name }
        }
      }
    }
  }
}

resource "kubernetes_service_v1" "typed" {
  metadata {
    name      = "typed"
    namespace = local.namespace
  }
  spec {
    type     = "LoadBalancer"
    selector = { app = "typed" }
    port {
      port        = 8081
      target_port = 8080
    }
  }
}

# kubernetes_manifest takes its types from the OpenAPI documents. These objects have numbers in IntOrString fields.
resource "kubernetes_manifest" "deployment" {
  manifest = {
    apiVersion = "apps/v1"
    kind       = "Deployment"
    metadata   = { name = "untyped", namespace = local.namespace }
    spec = {
      replicas = var.replicas
      strategy = { type = "RollingUpdate", rollingUpdate = { maxSurge = 1, maxUnavailable = "50%" } }
      selector = { matchLabels = { app = "untyped" } }
      template = {
        metadata = { labels = { app = "untyped" } }
        spec = {
          terminationGracePeriodSeconds = 1
          containers = [{
            name           = "site"
            image          = "kubus.local/toolbox:latest"
            command        = ["httpd", "-f", "-p", "8080"]
            ports          = [{ containerPort = 8080 }]
            readinessProbe = { tcpSocket = { port = 8080 }, periodSeconds = 1 }
          }]
        }
      }
    }
  }
  wait { rollout = true }
}

resource "kubernetes_manifest" "service" {
  manifest = {
    apiVersion = "v1"
    kind       = "Service"
    metadata   = { name = "untyped", namespace = local.namespace }
    spec = {
      type     = "LoadBalancer"
      selector = { app = "untyped" }
      ports    = [{ port = 8082, targetPort = 8080 }]
    }
  }
}

output "url" {
  value = "http://${kubernetes_service_v1.typed.status[0].load_balancer[0].ingress[0].ip}:8081/"
}
