version: 1
builder:
  configs:
    # Keep this list equal to PUBLIC_MODULES in Scripts/variables.mk. The first module is the start page.
    - platform: linux
      documentation_targets:
        [Apus, ApusClient, ApusHTTP, ApusModels, ApusProviders, ApusAgents, ApusNode, ApusTesting]
