"""What the tests share: tiny models, made-up clips, simulated devices and failures."""
