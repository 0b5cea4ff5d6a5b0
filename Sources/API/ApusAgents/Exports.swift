// Re-exports the modules that an agent needs, so that `import ApusAgents` is sufficient.
@_exported import Apus
@_exported import ApusModels
@_exported import ApusProviders
