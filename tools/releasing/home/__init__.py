"""The parts of tools/set-home. Each reads the present names from the manifests, so a later run can move the home again."""
