// An agent needs these modules, so `import ApusAgents` is sufficient.
@_exported import Apus
@_exported import ApusModels
@_exported import ApusProviders
