"""The code behind deploy/release, tools/publish and tools/set-home."""
