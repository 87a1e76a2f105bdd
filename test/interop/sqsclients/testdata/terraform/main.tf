terraform {
  required_providers {
    aws = { source = "registry.terraform.io/hashicorp/aws" }
  }
}

variable "endpoint" { type = string }
variable "changed" { default = false }

# The environment has the key and the region.
provider "aws" {
  skip_credentials_validation = true
  skip_metadata_api_check     = true
  skip_requesting_account_id  = true
  endpoints { sqs = var.endpoint }
}

# The redrive policies come with the second apply, and name their targets literally. A reference would
# make the provider delete the queues one after the other, and wait for minutes after each.
locals {
  arn = "arn:aws:sqs:us-east-1:000000000000"
}

# The module terraform-aws-modules/sqs sets both the encryption and the allow policy by default.
resource "aws_sqs_queue" "dead" {
  name                    = "dead"
  sqs_managed_sse_enabled = true
}

resource "aws_sqs_queue_redrive_allow_policy" "dead" {
  queue_url            = aws_sqs_queue.dead.url
  redrive_allow_policy = jsonencode({ redrivePermission = "byQueue", sourceQueueArns = ["${local.arn}:standard"] })
}

resource "aws_sqs_queue" "standard" {
  name                       = "standard"
  delay_seconds              = var.changed ? 0 : 90
  max_message_size           = 2048
  message_retention_seconds  = var.changed ? 1209600 : 86400
  receive_wait_time_seconds  = 10
  visibility_timeout_seconds = var.changed ? 0 : 120
  redrive_policy             = var.changed ? jsonencode({ deadLetterTargetArn = "${local.arn}:dead", maxReceiveCount = 4 }) : null
  tags                       = var.changed ? { team = "b" } : { team = "a", stage = "test" }
}

resource "aws_sqs_queue" "dead_fifo" {
  name       = "dead.fifo"
  fifo_queue = true
}

resource "aws_sqs_queue" "fifo" {
  name                        = "orders.fifo"
  fifo_queue                  = true
  content_based_deduplication = !var.changed
  deduplication_scope         = "messageGroup"
  fifo_throughput_limit       = "perMessageGroupId"
  redrive_policy              = var.changed ? jsonencode({ deadLetterTargetArn = "${local.arn}:dead.fifo", maxReceiveCount = 2 }) : null
}
