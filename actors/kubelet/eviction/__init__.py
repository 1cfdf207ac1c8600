"""Node-pressure eviction, preemption for critical Pods, and garbage collection of images and containers.

`thresholds` decides when to evict, and `ranking` decides which Pod. `eviction` runs the control loop.
`disk_report` tells the user what fills a disk.
"""
