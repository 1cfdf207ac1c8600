apiVersion: v2
name: shop
version: 1.0.0
description: what charts of others are made of, in few lines
