apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: kafkausers.streambus.io
  annotations:
    # Deleting a CRD deletes its resources in all namespaces.
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  group: streambus.io
  scope: Namespaced
  names: {kind: KafkaUser, plural: kafkausers, shortNames: [sbuser], categories: [streambus]}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Cluster, type: string, jsonPath: '.metadata.labels.streambus\.io/cluster'}
        - {name: Authentication, type: string, jsonPath: .spec.authentication.type}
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
                authentication:
                  description: Omit it for a user that logs in by other means, such as OAuth or LDAP.
                  type: object
                  required: [type]
                  properties:
                    type:
                      description: With tls-external or tls, the user is CN=NAME. With tls, the operator issues its certificate.
                      type: string
                      enum: [scram-sha-512, tls-external, tls]
                    validityDays: {type: integer, minimum: 2, description: The validity of a certificate for the type tls. The default is 365.}
                    renewalDays: {type: integer, minimum: 1, description: How long before its expiry the certificate is renewed. The default is 30.}
                    password:
                      description: The default is a generated password. The Secret must list this user in its annotation streambus.io/password-for.
                      type: object
                      required: [valueFrom]
                      properties:
                        valueFrom:
                          type: object
                          required: [secretKeyRef]
                          properties:
                            secretKeyRef:
                              type: object
                              required: [name, key]
                              properties:
                                name: {type: string}
                                key: {type: string}
                                optional: {type: boolean, description: The password is required even if this is true.}
                authorization:
                  type: object
                  required: [type, acls]
                  properties:
                    type: {type: string, enum: [simple]}
                    acls:
                      description: All ACLs of the user.
                      type: array
                      items:
                        type: object
                        required: [resource]
                        # The operator rejects a rule with a misspelled field. Without the field, the rule could grant more.
                        x-kubernetes-preserve-unknown-fields: true
                        properties:
                          type: {type: string, enum: [allow, deny], description: The default is allow.}
                          resource:
                            type: object
                            required: [type]
                            x-kubernetes-preserve-unknown-fields: true
                            properties:
                              type: {type: string, enum: [topic, group, cluster, transactionalId]}
                              name: {type: string, description: The literal name * matches all.}
                              patternType: {type: string, enum: [literal, prefix], description: The default is literal.}
                          host: {type: string, description: An IP address or CIDR range. The default is *.}
                          operations:
                            type: array
                            items:
                              type: string
                              enum: [Read, Write, Create, Delete, Alter, Describe, ClusterAction, AlterConfigs, DescribeConfigs, IdempotentWrite, All]
                          operation:
                            description: Deprecated. Use operations.
                            type: string
                            enum: [Read, Write, Create, Delete, Alter, Describe, ClusterAction, AlterConfigs, DescribeConfigs, IdempotentWrite, All]
                quotas:
                  description: Limits per broker. Each must be greater than 0.
                  type: object
                  properties:
                    producerByteRate: {type: integer, minimum: 1}
                    consumerByteRate: {type: integer, minimum: 1}
                    requestPercentage: {type: integer, minimum: 1}
                    controllerMutationRate: {type: number, minimum: 0, exclusiveMinimum: true}
                template:
                  type: object
                  properties:
                    secret:
                      type: object
                      properties:
                        metadata:
                          type: object
                          properties:
                            labels: {type: object, additionalProperties: {type: string}}
                            annotations: {type: object, additionalProperties: {type: string}}
            status:
              type: object
              properties:
                username: {type: string, description: The user that this resource owns.}
                secret: {type: string, description: The Secret with the password or certificate.}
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
