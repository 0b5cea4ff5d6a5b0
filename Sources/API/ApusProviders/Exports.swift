@_exported import ApusModels
