apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: kafkatopics.streambus.io
  annotations:
    # Deleting a CRD deletes its resources in all namespaces.
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  group: streambus.io
  scope: Namespaced
  names: {kind: KafkaTopic, plural: kafkatopics, shortNames: [sbtopic], categories: [streambus]}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Cluster, type: string, jsonPath: '.metadata.labels.streambus\.io/cluster'}
        - {name: Partitions, type: integer, jsonPath: .spec.partitions}
        - {name: Replicas, type: integer, jsonPath: .spec.replicas}
        - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
        - {name: Reason, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].reason'}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              properties:
                topicName:
                  description: The topic's name, if it differs from that of the resource. It cannot change.
                  type: string
                partitions:
                  description: It can only increase. The default is the broker's num.partitions.
                  type: integer
                  minimum: 1
                  maximum: 2147483647
                replicas:
                  description: The replication factor at creation. The default is the broker's default.replication.factor.
                  type: integer
                  minimum: 1
                  maximum: 32767
                config:
                  description: All overrides of topic configs, as strings, numbers, booleans or lists.
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
            status:
              type: object
              properties:
                topicName: {type: string}
                topicId: {type: string, description: The ID of the topic that this resource owns.}
                observedGeneration: {type: integer, format: int64}
                conditions:
                  type: array
                  items:
                    type: object
                    properties:
                      type: {type: string}
                      status: {type: string}
                      reason: {type: string}
                      message: {type: string}
                      lastTransitionTime: {type: string}
