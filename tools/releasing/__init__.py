"""The code behind deploy/release, deploy/publish and deploy/set-home."""
